package push

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// The HTTP client may still read the body after the response. A late report would change the progress of the next attempt.
func TestClosedBodyReportsNoProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var progress atomic.Int64
		c := Config{StallTimeout: time.Minute, Progress: func(n int64) {
			time.Sleep(time.Second) // a slow terminal
			progress.Add(n)
		}}
		b := c.newBody(t.Context(), "id", strings.NewReader("two reads"), func(error) {})
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			for range 2 {
				_, _ = b.Read(make([]byte, 4))
			}
		}()
		synctest.Wait()
		b.close()
		atClose := progress.Load()
		<-ended
		if atClose != 4 || progress.Load() != 4 || b.count != 4 {
			t.Errorf("progress %d after close and %d later, %d bytes counted; want 4 each", atClose, progress.Load(), b.count)
		}
	})
}
