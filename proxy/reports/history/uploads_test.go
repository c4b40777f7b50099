package history

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/registry/base/vfs/memfs"
)

func TestLastUploadsHaveOnlyWholeUploadsWithTheirNames(t *testing.T) {
	l := New(Config{})
	end := func(kind, name string, r Result) {
		e := l.Begin(Transfer{Kind: kind})
		e.NameImage(&name)
		e.End(r)
	}
	for range 2 * maxUploads {
		end(Upload, strings.Repeat("x", 255), Result{Outcome: Complete})
	}
	end(Import, "imported", Result{Outcome: Complete, Bytes: 7})
	end(Upload, "in parts", Result{Outcome: Complete, Bytes: 1, IsPart: true, Stored: 9})
	end(Upload, "further part", Result{Outcome: Complete, Bytes: 8, IsPart: true})
	end(Upload, "broken", Result{Outcome: Failed, Stored: 3})
	end(Download, "download", Result{Outcome: Complete})
	got := l.LastUploads()
	if len(got) != maxUploads || got[0].ImageName != "in parts" || got[0].Bytes != 9 || got[1].Bytes != 7 ||
		len(got[2].ImageName) != maxName {
		t.Errorf("%+v", got)
	}
	if got := l.LastFailures(5); len(got) != 1 || got[0].ImageName != "broken" {
		t.Errorf("%+v", got)
	}
}

func TestImagesAreKnownAfterRestart(t *testing.T) {
	for kind, want := range map[string]bool{Upload: true, Download: true, Record: false} {
		synctest.Test(t, func(t *testing.T) {
			fs := memfs.New(1 << 30)
			l := start(t, fs, "/h", defaults)
			l.add(Transfer{Kind: kind, Image: "a"}, time.Second, Result{Outcome: Complete})
			l.stop()
			l = start(t, fs, "/h", defaults)
			synctest.Wait()
			if l.KnowsImages() != want {
				t.Errorf("after a transfer of the kind %s: want %v", kind, want)
			}
		})
	}
}
