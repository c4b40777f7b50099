package listen

import (
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlySurplusIdleConnectionsAreClosed(t *testing.T) {
	const all = 3 * maxIdle
	kept := map[http.ConnState]int{http.StateNew: maxIdle, http.StateIdle: maxIdle, http.StateActive: all}
	for state, want := range kept {
		synctest.Test(t, func(t *testing.T) {
			track, conns := LimitIdle(), make([]net.Conn, all)
			for i := range conns {
				conns[i], _ = net.Pipe()
				track(conns[i], http.StateNew)
				track(conns[i], state)
			}
			time.Sleep(2 * idleGrace)
			open := 0
			for _, c := range conns {
				if c.SetDeadline(time.Time{}) == nil {
					open++
				}
			}
			if open != want {
				t.Errorf("%d %s connections are open, want %d", open, state, want)
			}
		})
	}
}
