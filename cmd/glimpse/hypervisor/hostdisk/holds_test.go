package hostdisk_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/cmd/glimpse/hypervisor/hostdisk/disktest"
)

// memberSource is the source of a user who may place no holds.
type memberSource struct{ *disktest.Source }

func (memberSource) Hold(context.Context, hostdisk.Image) (hostdisk.Hold, error) {
	return hostdisk.Hold{Life: time.Hour, Withdrawn: true, NotAllowed: true}, nil
}

func TestDiskWithoutHoldIsCompleted(t *testing.T) {
	content := newContent(64)
	synctest.Test(t, func(t *testing.T) {
		source, existing := newSource(content), t.TempDir()
		for _, c := range []struct {
			what, folder   string
			source         hostdisk.Source
			isOn, complete bool
		}{
			{"with a hold", t.TempDir(), source, true, false},
			{"new disk", t.TempDir(), memberSource{source}, true, true},
			{"turned off", existing, memberSource{source}, false, false},
			{"disk of an earlier process", existing, memberSource{source}, true, true},
		} {
			var log bytes.Buffer
			config := newConfig(c.folder, c.source)
			config.CompleteUnheld, config.Log = c.isOn, slog.New(slog.NewTextHandler(&log, nil))
			s, err := hostdisk.Open(config)
			testkit.Must(t, err)
			d, err := s.OpenImage(t.Context(), imageID)
			testkit.Must(t, err)
			time.Sleep(time.Minute)
			source.SetDown(true)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			got := make([]byte, len(content))
			_, err = d.ReadAt(ctx, got, 0)
			cancel()
			source.SetDown(false)
			testkit.Must(t, s.Close())
			isSaid := strings.Contains(log.String(), "the whole disk is fetched")
			if bytes.Equal(got, content) != c.complete || isSaid != c.complete {
				t.Errorf("%s: the read ends with %v. The log: %s", c.what, err, &log)
			}
		}
	})
}
