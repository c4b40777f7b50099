//go:build servers

package file

import (
	"errors"
	"os"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
)

// The test fills a real file system of 1 MiB.
func TestFullDiskIsReportedAndKeepsNoPartialFile(t *testing.T) {
	dir := smallDisk(t, "1m")
	s := open(t, Config{Folders: []Folder{{Path: dir}}})
	defer s.Close()
	w, err := s.Create(t.Context(), "announced", 2<<20)
	testkit.Must(t, err)
	if _, err := w.Write(nil); !errors.Is(err, backends.ErrFull) {
		t.Errorf("an announced size without enough space: %v", err)
	}
	if err := w.Cancel(); err != nil {
		t.Error(err)
	}
	if w, err = s.Create(t.Context(), "unknown", -1); err != nil {
		t.Fatal(err)
	}
	full := 0
	for range 4 {
		if _, err = w.Write(make([]byte, 512<<10)); errors.Is(err, backends.ErrFull) {
			full++
		}
	}
	if full == 0 {
		t.Fatalf("no write returned ErrFull: %v", err)
	}
	if _, err := w.Commit(t.Context()); err == nil {
		t.Error("an incomplete upload was committed")
	}
	if err := w.Cancel(); err != nil {
		t.Error(err)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 0 {
		t.Errorf("%d entries remain, %v", len(entries), err)
	}
}
