package diagnosis

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/registry"
)

// hangingLook ignores the end of its context, like a system call on a dead mount. It is the first call of each look.
type hangingLook struct {
	Database
	released chan struct{}
}

func (h hangingLook) NewestLocations(context.Context, time.Time, int) ([]registry.ImageLocation, error) {
	<-h.released
	return nil, nil
}

func TestHangingFolderDoesNotPreventStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, look := setupOf(t, ""), hangingLook{released: make(chan struct{})}
		defer close(look.released)
		c := NewComparison(Node{Setup: func() Setup { return s }, Members: func() []Member { return nil }, Database: look})
		c.observer.folders = []sharedFolder{{}}
		ctx, stop := context.WithTimeout(t.Context(), settleTime/2)
		defer stop()
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			c.Run(ctx)
		}()
		if facts := c.observer.get(t.Context(), 0); facts != nil {
			t.Errorf("facts without a look: %v", facts)
		}
		select {
		case <-stopped:
		case <-time.After(time.Minute):
			t.Error("Run waits for the folder")
		}
	})
}
