package capacity

import "time"

const (
	// Work in the background waits for at most yieldTime of a storm. A storm has ended after calmTime.
	yieldTime, calmTime = 90 * time.Second, time.Minute
	// The data of clients can pause for gapTime. Work that began in such a pause would take their link for much longer.
	gapTime = 5 * time.Second
)

// ClientsNeedLink reports whether work in the background should wait. The wait begins when the data of several clients waits for
// the network, and ends with the last client. A link that is always full delays the work only once.
func (m *Monitor) ClientsNeedLink() bool {
	clients := m.cfg.Traffic().WaitingClients
	m.mu.Lock()
	defer m.mu.Unlock()
	if calm := time.Since(m.stormSeen); clients > 1 || clients == 1 && calm < gapTime {
		if m.stormSeen = time.Now(); calm > calmTime {
			m.stormBegin = m.stormSeen
		}
	}
	//mutate:true TestBackgroundWorkWaitsOnlyForStartOfStorm
	//mutate:replace TestBackgroundWorkWaitsForLastClient time.Since(m.stormSeen) < gapTime => clients > 1
	return time.Since(m.stormSeen) < gapTime && time.Since(m.stormBegin) < yieldTime
}
