package holdback

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/base/pause"
)

const fileSize = 3 * Size

type memoryBody struct{ *bytes.Reader }

func (memoryBody) Close() error { return nil }

func never() (t time.Time) { return t }

// client measures the longest silence.
type client struct {
	got     []byte
	last    time.Time
	silence time.Duration
}

func (c *client) Write(p []byte) (int, error) {
	c.got, c.silence, c.last = append(c.got, p...), max(c.silence, time.Since(c.last)), time.Now()
	return len(p), nil
}

// download uses WriteTo, or else Read.
func download(t *testing.T, file []byte, off int64, rejected func() time.Time, c Check, reads bool) (*client, error) {
	to := &client{last: time.Now()}
	g, err := NewGate(off, fileSize, rejected)
	if err != nil {
		return to, err
	}
	b, err := g.Hold(t.Context(), memoryBody{bytes.NewReader(file[off:])}, off, c)
	if err != nil {
		return to, err
	}
	defer b.Close()
	if reads {
		_, err = io.Copy(to, struct{ io.Reader }{b})
	} else {
		_, err = b.WriteTo(to)
	}
	return to, err
}

func after(d time.Duration, result error) Check {
	return Check{Wait: func(ctx context.Context) error { return errors.Join(pause.For(ctx, d), result) }}
}

func TestEndFollowsOnlyAfterCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := bytes.Repeat([]byte("abc"), Size)
		for _, off := range []int64{0, fileSize - Size - 1, fileSize - Size, fileSize - 10, fileSize - 1} {
			for _, took := range []time.Duration{0, time.Minute} {
				for _, reads := range []bool{false, true} {
					c, err := download(t, file, off, never, after(took, nil), reads)
					if err != nil || !bytes.Equal(c.got, file[off:]) {
						t.Errorf("a correct file from %d, after %s: %d bytes, %v", off, took, len(c.got), err)
					}
					c, err = download(t, file, off, never, after(took, io.ErrNoProgress), reads)
					if !errors.Is(err, io.ErrNoProgress) || len(c.got) >= len(file[off:]) {
						t.Errorf("a wrong file from %d, after %s: %d bytes, %v", off, took, len(c.got), err)
					}
				}
			}
		}
	})
}

func TestWaitingDownloadTricklesBehindHash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const wait = 10 * time.Minute
		check, asked := after(wait, nil), []int64{}
		check.Allow = func(ctx context.Context, pos int64) (int64, error) {
			asked = append(asked, pos)
			return pos + Size, pause.For(ctx, wait)
		}
		c, err := download(t, make([]byte, fileSize), 0, never, check, false)
		if err != nil || len(c.got) != fileSize || c.silence > trickleInterval || len(asked) != 2 || asked[1] != Size {
			t.Errorf("%d bytes, a silence of %s, questions at %v: %v", len(c.got), c.silence, asked, err)
		}
	})
}

func TestRestIsRefusedAfterWrongHash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file, at := make([]byte, fileSize), time.Time{}
		rejected := func() time.Time { return at }
		rejectMeanwhile := Check{Wait: func(context.Context) error { at = time.Now(); return nil }}
		if c, err := download(t, file, 1, rejected, rejectMeanwhile, false); !errors.Is(err, ErrRestart) {
			t.Errorf("a running download: %d bytes, %v", len(c.got), err)
		}
		if c, err := download(t, file, 1, rejected, after(0, nil), false); !errors.Is(err, ErrRestart) || len(c.got) > 0 {
			t.Errorf("a new download: %d bytes, %v", len(c.got), err)
		}
		_, err := download(t, file, 0, rejected, after(0, nil), false)
		testkit.Must(t, err)
		time.Sleep(restartTime)
		_, err = download(t, file, 1, rejected, after(0, nil), false)
		testkit.Must(t, err)
	})
}
