package swift

import (
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
)

func TestKnownSizeGetsSegmentsThatSwiftSendsWithoutPause(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		size, configured, small int64
		isLimited               bool
		want                    int64
	}{
		"unknown size":     {size: -1, configured: 64 * mib, want: 64 * mib},
		"small image":      {size: 40 * mib, configured: 64 * mib, want: 16 * mib},
		"eleven segments":  {size: 264 * mib, configured: 64 * mib, want: 24 * mib},
		"one byte more":    {size: 264*mib + 1, configured: 64 * mib, want: 28 * mib},
		"large image":      {size: 2048 * mib, configured: 64 * mib, want: 64 * mib},
		"small segments":   {size: 256 * mib, configured: 8 * mib, want: 8 * mib},
		"one object":       {size: 40 * mib, configured: 64 * mib, small: 5120 * mib, want: 64 * mib},
		"above one object": {size: 256 * mib, configured: 64 * mib, small: 5120 * mib, want: 24 * mib},
		"one at a time":    {size: 256 * mib, configured: 64 * mib, isLimited: true, want: 64 * mib},
	} {
		cfg := config(Credentials{AuthURL: "http://127.0.0.1:1/auth", Version: 1, User: "u", Key: "k"})
		cfg.PartSize, cfg.Small, cfg.Limited = c.configured, c.small, c.isLimited
		s := openStore(t, cfg)
		w, err := s.Create(t.Context(), "k", c.size)
		testkit.Must(t, err)
		if got, group := w.(backends.PartWriter).PartSize(), w.(*writer).parts.PartSize; got != c.want || group != got {
			t.Errorf("%s: segments of %d bytes, %d in the window, want %d", name, got, group, c.want)
		}
		testkit.Must(t, w.Cancel())
		testkit.Must(t, s.Close())
	}
}
