package transport

import (
	"log/slog"
	"time"

	"golang.org/x/time/rate"

	"glimpse/registry/base/dial"
)

// peerFault is a kind of failure of a peer.
type peerFault uint8

const (
	faultUnreachable peerFault = iota
	faultRefused
	faultStalled
	faultSlow
	faultBroken
	faultProtocol
	faultChecksum
	faultCount
)

// faultText has the texts for the log. The error itself is logged only if it can't contain
// data from the peer.
var faultText = [faultCount]struct {
	why    string
	reason bool // the error text was made by this node
}{
	faultUnreachable: {"not reachable", false},
	faultRefused:     {"it refuses this node, or its certificate belongs to another node", false},
	faultStalled:     {"no answer in time", false},
	faultSlow:        {"data arrives too slowly", false},
	faultBroken:      {"connection lost", false},
	faultProtocol:    {"invalid data", true},
	faultChecksum:    {"wrong checksum", false},
}

// faultLogInterval is the minimum time between two log lines about the same fault of the
// same peer.
const faultLogInterval = time.Minute

// logFault logs a failure of the peer.
func (at *peer) logFault(f peerFault, err error) {
	if !at.logLimits[f].Allow() {
		return
	}
	text := faultText[f]
	attrs := []any{slog.String("reason", text.why), slog.String("node", at.id), slog.String("name", at.node.Name)}
	if step := at.client.Fault(at.id); f <= faultStalled && step.Remedy != "" {
		attrs = append(attrs, slog.String("cause", step.Cause), slog.String("remedy", step.Remedy))
	}
	if text.reason {
		attrs = append(attrs, slog.Any("error", err))
	}
	at.client.cfg.Log.Warn("peer skipped", attrs...)
}

func newFaultLogLimits() (all [faultCount]*rate.Limiter) {
	for i := range all {
		all[i] = rate.NewLimiter(rate.Every(faultLogInterval), 1)
	}
	return all
}

var noHandshake = dial.Fault{Cause: "the TLS handshake fails", Remedy: "check the certificates in cluster.tls"}

// failedStep outlasts successes, because short requests pass a network that loses large packets.
type failedStep struct {
	fault dial.Fault
	at    time.Time
}

func (at *peer) noteStep(f dial.Fault) { at.step.Store(&failedStep{f, time.Now()}) }

// Fault returns the step at which requests to a node have failed within the last minute.
func (p *Client) Fault(id string) dial.Fault {
	p.mu.Lock()
	defer p.mu.Unlock()
	if at := p.mu.peers[id]; at != nil {
		if last := at.step.Load(); last != nil && time.Since(last.at) < time.Minute {
			return last.fault
		}
	}
	return dial.Fault{}
}
