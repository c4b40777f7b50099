package transport

import "github.com/sony/gobreaker/v2"

// IsSkipped reports whether the client currently skips a node because it has failed.
func (p *Client) IsSkipped(id string) bool {
	p.mu.Lock()
	at := p.mu.peers[id]
	p.mu.Unlock()
	return at != nil && at.breaker.State() == gobreaker.StateOpen
}
