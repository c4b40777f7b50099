package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync/atomic"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/registry/base/dial"
)

// ClientStats counts since the start of the client.
type ClientStats struct {
	Requests   int64 // sent to all peers
	Bytes      int64 // of chunk data received with a correct checksum
	SavedBytes int64 // that compression saved
	Waits      int64 // waiting frames
	Busy       int64 // requests that a peer without a free slot postponed

	// Errors for which a peer counts as unreachable.
	Unreachable int64 // no connection
	Refused     int64 // failed handshake, certificate of another node, or a rejected request
	Stalled     int64 // neither data nor a waiting frame in time
	Slow        int64 // a frame that took too long
	Broken      int64 // lost connections
	BadProtocol int64 // invalid data: malformed, in the wrong order, too much or too little
	BadChecksum int64 // wrong checksums
	Skipped     int64 // requests not sent, because the peer had just failed
}

type clientCounters struct {
	asks, bytes, saved, waits, busy                                        atomic.Int64
	unreached, refused, stalled, slow, broken, garbage, damaged, leftAlone atomic.Int64
}

// Stats returns the current counters.
func (p *Client) Stats() ClientStats {
	c := &p.counts
	return ClientStats{
		Requests: c.asks.Load(), Bytes: c.bytes.Load(), SavedBytes: c.saved.Load(), Waits: c.waits.Load(), Busy: c.busy.Load(),
		Unreachable: c.unreached.Load(), Refused: c.refused.Load(), Stalled: c.stalled.Load(), Slow: c.slow.Load(),
		Broken: c.broken.Load(), BadProtocol: c.garbage.Load(), BadChecksum: c.damaged.Load(), Skipped: c.leftAlone.Load(),
	}
}

var (
	errStalled = errors.New("no answer in time")
	errSlow    = errors.New("data arrives too slowly")
)

// classifyError returns the error for the caller. It also counts the error and reports it to
// the circuit breaker through report. in is the context of the exchange, ctx that of the
// caller.
func (at *peer) classifyError(ctx, in context.Context, report func(error), err error) error {
	c := &at.client.counts
	count := func(n *atomic.Int64, f peerFault) error {
		n.Add(1)
		at.logFault(f, err)
		err := at.unreachable("%v", err)
		report(err)
		return err
	}
	switch cause := context.Cause(in); {
	case ctx.Err() != nil:
		report(errCallerLeft)
		return ctx.Err()
	case at.client.base.Err() != nil:
		report(errCallerLeft)
		return at.unreachable("this node stops")
	case errors.Is(cause, errStalled):
		err = cause
		at.noteStep(dial.Stall)
		return count(&c.stalled, faultStalled)
	case errors.Is(cause, errClosed):
		report(errCallerLeft)
		return errClosed
	}
	var (
		handshake handshakeError
		rejected  rejectedError
		alert     tls.AlertError
		connect   connectError
	)
	switch {
	case errors.Is(err, errSlow):
		return count(&c.slow, faultSlow)
	case errors.Is(err, ErrChecksum):
		return count(&c.damaged, faultChecksum)
	case errors.Is(err, ErrProtocol):
		return count(&c.garbage, faultProtocol)
	case errors.Is(err, cluster.ErrUnsupported):
		report(nil)
		return fmt.Errorf("node %s at %s: %w", at.id, at.addr, cluster.ErrUnsupported)
	case errors.Is(err, ErrGeometry), errors.As(err, &rejected):
		c.refused.Add(1)
		at.logFault(faultRefused, err)
		report(nil) // the peer works
		return at.unreachable("%v", err)
	case errors.As(err, &handshake), errors.As(err, &alert):
		return count(&c.refused, faultRefused)
	case errors.As(err, &connect):
		return count(&c.unreached, faultUnreachable)
	case isPeerAnswer(err):
		report(nil)
		return err
	default:
		return count(&c.broken, faultBroken)
	}
}

// isPeerAnswer reports whether the peer itself sent the error, which proves that it works.
func isPeerAnswer(err error) bool {
	for _, e := range []error{
		cluster.ErrUnresolved, cluster.ErrNotResident, chunk.ErrChanged, chunk.ErrNotFound, chunk.ErrCorrupt, chunk.ErrRange, chunk.ErrUnavailable,
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}
