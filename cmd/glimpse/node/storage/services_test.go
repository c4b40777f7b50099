package storage

import (
	"log/slog"
	"strings"
	"testing"
)

func TestOperationsOfCommandsLogOnlyErrors(t *testing.T) {
	var out strings.Builder
	log := slog.New(onlyErrors{slog.NewTextHandler(&out, nil)}).WithGroup("image").With("id", 1)
	log.Warn("noise")
	log.Error("stays")
	if got := out.String(); strings.Contains(got, "noise") || !strings.Contains(got, "stays image.id=1") {
		t.Error(got)
	}
}
