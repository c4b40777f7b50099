package hostdisk_test

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
)

// hashingSource offers a disk without a check, as an earlier version does. Later it has a verdict.
type hashingSource struct {
	hostdisk.Source
	questions atomic.Int64
	verdict   func(*hostdisk.Image) error
}

func (s *hashingSource) FindDisk(ctx context.Context, name string) (hostdisk.Image, error) {
	image, err := s.Source.FindDisk(ctx, name)
	switch n := s.questions.Add(1); {
	case n <= 2:
		image.Checked = false
	case n == 3:
		err = &imageapi.Error{Status: http.StatusConflict}
	default:
		err = s.verdict(&image)
	}
	return image, err
}

func TestUncheckedDiskLearnsItsVerdict(t *testing.T) {
	for name, verdict := range map[string]func(*hostdisk.Image) error{
		"sound":              func(*hostdisk.Image) error { return nil },
		"damaged":            func(*hostdisk.Image) error { return &imageapi.Error{Status: http.StatusUnsupportedMediaType} },
		"another copy sound": func(m *hostdisk.Image) error { m.WasDamaged = true; return nil },
	} {
		synctest.Test(t, func(t *testing.T) {
			content, folder := newContent(4), t.TempDir()
			source := &hashingSource{Source: newSource(content), verdict: verdict}
			for range 2 { // the verdict survives a restart
				s, err := hostdisk.Open(newConfig(folder, source))
				testkit.Must(t, err)
				d, err := s.OpenImage(t.Context(), imageID)
				testkit.Must(t, err)
				time.Sleep(time.Hour)
				if got := s.IsDamaged(diskName); got != (name != "sound") || source.questions.Load() != 4 {
					t.Errorf("%s: damaged %v after %d questions", name, got, source.questions.Load())
				}
				checkRead(t, d, content, 0, len(content)) // a running guest keeps its disk
				testkit.Must(t, s.Close())
			}
			s := openStore(t, folder, source)
			err := s.RemoveDamaged(t.Context(), imageID) // without a sound copy, the guests have only this one
			if (err != nil) != (name == "damaged") || (len(s.Names()) == 0) != (name == "another copy sound") {
				t.Errorf("%s: the host has %v: %v", name, s.Names(), err)
			}
		})
	}
}
