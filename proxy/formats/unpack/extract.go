package unpack

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os/exec"
	"strings"

	"glimpse/registry/image"
)

// Extract gives the disk in a local file to save, which must read it to its end. Extract unpacks more than Open, because it can
// begin again and call save again: it finds a disk behind other large files, and runs the program xz for the newest formats.
func Extract(ctx context.Context, f io.ReaderAt, o Options, save func(Disk) error) error {
	chosen, usesXz := map[int]int{}, false
	for pass := 0; ; pass++ {
		var err error
		r := io.NewSectionReader(f, 0, o.Size)
		if usesXz {
			inner := o
			inner.Name = nameOfContent(o.Name)
			err = runXz(ctx, r, func(content io.Reader) error {
				return extractOnce(ctx, content, inner, 1, chosen, save)
			})
		} else {
			err = extractOnce(ctx, r, o, 0, chosen, save)
		}
		if errors.Is(err, errNeedsXz) && !usesXz && canRunXz(f) {
			usesXz = true
		} else if !errors.Is(err, errOtherMember) {
			return err
		}
		if pass > maxLayers { // the file is changing
			return err
		}
	}
}

func extractOnce(
	ctx context.Context, r io.Reader, o Options, depth int, chosen map[int]int, save func(Disk) error,
) error {
	u, f := begin(ctx, r, o)
	u.chosen = chosen
	disk, err := u.open(f, depth)
	if err != nil {
		return err
	}
	return save(disk)
}

// canRunXz reports whether the program exists, and knows the outermost archive of a file.
func canRunXz(f io.ReaderAt) bool {
	_, err := exec.LookPath("xz")
	k := kindOf(readHead("", -1, io.NewSectionReader(f, 0, sector)).head)
	return err == nil && (k.name == "xz" || k.name == "lzip")
}

// runXz runs the program xz, and passes its output to the callback.
func runXz(ctx context.Context, archive io.Reader, use func(io.Reader) error) error {
	running, stop := context.WithCancel(ctx)
	defer stop()
	var said strings.Builder
	cmd := exec.CommandContext(running, "xz", "--decompress", "--stdout")
	cmd.Stdin, cmd.Stderr = archive, &said
	content, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	if err = use(content); err != nil {
		stop()
	}
	//mutate:false TestFilesOfRealProgramsAreUnpacked
	if failure := cmd.Wait(); failure != nil && (err == nil || said.Len() > 0) {
		return cmp.Or(ctx.Err(), error(image.Errorf(image.Invalid, "The program xz can't unpack the archive: %s (%v).", strings.TrimSpace(said.String()), failure)))
	}
	return err
}
