package plugins

import (
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/iotest"

	"glimpse/registry/image"
)

// Both files end before qemu-img is needed.
func TestIncompleteSourceIsNotConverted(t *testing.T) {
	p := &Pipeline{config: Config{WorkDir: t.TempDir(), ConvertTo: "qcow2", Log: slog.Default()}, hasSpace: func(string) bool { return true }}
	p.folder = newWorkGate(p.config.WorkDir, workTimeout)
	cut := image.Wrap(image.Invalid, io.ErrUnexpectedEOF, "The archive is incomplete.")
	other, _ := image.ParseFileHash(strings.Repeat("a", 64))
	format := "raw"
	for want, d := range map[error]Data{
		cut:                     {Body: io.NopCloser(io.MultiReader(strings.NewReader("disk"), iotest.ErrReader(cut)))},
		image.ErrUnexpectedHash: {Body: io.NopCloser(strings.NewReader("disk")), Expected: other},
	} {
		d.Image.DiskFormat = &format
		if _, err := p.convert(t.Context(), d, nil); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}
