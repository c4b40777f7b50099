package listen

import (
	"net"
	"net/http"
	"sync"
	"time"
)

const (
	maxIdle   = 32
	idleGrace = 2 * time.Second // a request may be on its way
)

// LimitIdle returns a function for http.Server.ConnState. Only maxIdle connections may then wait for a request for
// longer than idleGrace. So idle connections use up neither the listener nor the files of the process.
func LimitIdle() func(net.Conn, http.ConnState) {
	var mu sync.Mutex
	idle := map[net.Conn]*time.Timer{}
	return func(conn net.Conn, state http.ConnState) {
		mu.Lock()
		defer mu.Unlock()
		if timer := idle[conn]; timer != nil {
			timer.Stop()
			delete(idle, conn)
		}
		if state != http.StateNew && state != http.StateIdle {
			return
		}
		var timer *time.Timer
		timer = time.AfterFunc(idleGrace, func() {
			mu.Lock()
			isSurplus := idle[conn] == timer && len(idle) > maxIdle
			if isSurplus {
				delete(idle, conn)
			}
			mu.Unlock()
			if isSurplus {
				conn.Close()
			}
		})
		idle[conn] = timer
	}
}
