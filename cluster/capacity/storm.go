package capacity

import "time"

// Work in the background waits for at most yieldTime of a storm. A storm has ended after calmTime.
const yieldTime, calmTime = 90 * time.Second, time.Minute

// ClientsNeedLink reports whether work in the background should wait, because the data of several clients waits for the network.
// A link that is always full delays the work only once.
func (m *Monitor) ClientsNeedLink() bool {
	if m.cfg.Traffic().WaitingClients < 2 {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.stormSeen) > calmTime {
		m.stormBegin = time.Now()
	}
	m.stormSeen = time.Now()
	//mutate:true TestBackgroundWorkWaitsOnlyForStartOfStorm
	return time.Since(m.stormBegin) < yieldTime
}
