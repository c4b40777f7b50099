package pause

import (
	"sync"
	"time"
)

const (
	refusalDelayPerNode = time.Minute
	// More nodes than these reach the usual limits with their first logins. A longer delay would only slow the recovery.
	refusalMaxNodes = 5
	refusalGrowth   = 4
	refusalMaxDelay = 15 * time.Minute
)

// refusalFirstDelays are short, because Keystone also refuses a right password for a moment, for example while its
// directory is away. They also apply if no user waits: a node that is not ready gets no requests.
var refusalFirstDelays = []time.Duration{5 * time.Second, 25 * time.Second}

// Refusal delays the next login after Keystone or a database has refused a password. Both can lock an account after a
// few such logins of all nodes together, and forget them only after a successful one. The lock also stops the nodes
// that have the right password. The zero value delays nothing. Several goroutines may use a Refusal.
type Refusal struct {
	mu    sync.Mutex
	err   error
	at    time.Time
	count int
}

// Record starts the delay after a refused login.
func (r *Refusal) Record(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.err, r.at = err, time.Now()
	r.count++
}

// Clear ends the delay, after a successful login or a reload.
func (r *Refusal) Clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.err, r.count = nil, 0
}

// Err returns the error of the refused login during the delay, else nil. After two short delays, the delay is one
// minute for each of the nodes that share the account. Later delays grow, unless a user waits for the login.
func (r *Refusal) Err(nodes int, userWaits bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	delay := refusalDelayPerNode * time.Duration(min(max(nodes, 1), refusalMaxNodes))
	for i := len(refusalFirstDelays) + 1; i < r.count && delay < refusalMaxDelay && !userWaits; i++ {
		delay = min(delay*refusalGrowth, refusalMaxDelay)
	}
	if r.count > 0 && r.count <= len(refusalFirstDelays) {
		delay = refusalFirstDelays[r.count-1]
	}
	if time.Since(r.at) >= delay {
		return nil
	}
	return r.err
}
