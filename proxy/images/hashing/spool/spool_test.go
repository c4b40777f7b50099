package spool

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"

	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/faultfs"
	"glimpse/registry/base/vfs/memfs"
)

func load(t *testing.T, fs vfs.FS) (all []string, damaged int) {
	t.Helper()
	s := New(fs, "/d/spool", 1000)
	damaged, err := s.Load(func(_ Entry, b []byte) { all = append(all, string(b)) })
	if err != nil {
		t.Error(err)
	}
	if want := int64(len(all)); want == 0 && s.Size() != 0 {
		t.Errorf("%d bytes without entries", s.Size())
	}
	return all, damaged
}

func add(t *testing.T, s *Spool, text string) Entry {
	t.Helper()
	e, err := s.Add([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func TestEntriesKeepTheirOrder(t *testing.T) {
	fs := memfs.New(0)
	s := New(fs, "/d/spool", 1000)
	var want []string
	for i := range 12 {
		e := add(t, s, fmt.Sprint("entry ", i))
		if i%3 == 0 {
			if err := s.Remove(e); err != nil {
				t.Error(err)
			}
			continue
		}
		want = append(want, fmt.Sprint("entry ", i))
	}
	if got, damaged := load(t, fs); !slices.Equal(got, want) || damaged != 0 {
		t.Errorf("%d damaged, %q", damaged, got)
	}
	s = New(fs, "/d/spool", 1000) // entries after a restart follow the others
	if _, err := s.Load(func(Entry, []byte) {}); err != nil {
		t.Fatal(err)
	}
	add(t, s, "last")
	if got, _ := load(t, fs); !slices.Equal(got, append(want, "last")) {
		t.Errorf("%q", got)
	}
}

// A power failure during Add leaves any part of the new entry, and all others.
func TestPowerFailureDamagesOnlyRunningAdd(t *testing.T) {
	fs := memfs.New(0)
	disk := faultfs.New(fs)
	s := New(disk, "/d/spool", 1000)
	add(t, s, "one")
	add(t, s, "two")
	disk.SetRule(func(op faultfs.Op, _ string) error {
		if op == faultfs.Sync || op == faultfs.Remove {
			return syscall.EIO
		}
		return nil
	})
	text := string(bytes.Repeat([]byte("three"), 20))
	if _, err := s.Add([]byte(text)); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	torn := 0
	for seed := range uint64(100) {
		after := fs.Crash(seed)
		got, damaged := load(t, after)
		if len(got) < 2 || got[0] != "one" || got[1] != "two" || len(got) > 2 && got[2] != text {
			t.Fatalf("seed %d: %q", seed, got)
		}
		torn += damaged
		if _, damaged := load(t, after); damaged != 0 {
			t.Error("a damaged entry was not removed")
		}
	}
	if torn == 0 {
		t.Error("no crash has damaged the entry")
	}
}

func TestFullSpoolRefusesEntries(t *testing.T) {
	s := New(memfs.New(0), "/d/spool", 100)
	e := add(t, s, string(make([]byte, 90)))
	if _, err := s.Add(make([]byte, 10)); !errors.Is(err, ErrFull) {
		t.Error(err)
	}
	if err := s.Remove(e); err != nil {
		t.Fatal(err)
	}
	add(t, s, string(make([]byte, 90)))
}

func TestFullDiskLeavesNoPartOfEntry(t *testing.T) {
	fs := memfs.New(0)
	disk := faultfs.New(fs)
	disk.SetRule(func(op faultfs.Op, _ string) error {
		if op == faultfs.Write {
			return syscall.ENOSPC
		}
		return nil
	})
	s := New(disk, "/d/spool", 1000)
	if _, err := s.Add([]byte("text")); !errors.Is(err, syscall.ENOSPC) || s.Size() != 0 {
		t.Errorf("%v, %d bytes", err, s.Size())
	}
	if names, err := fs.ReadDir("/d/spool"); err != nil || len(names) != 0 {
		t.Errorf("%q %v", names, err)
	}
}
