package clientconn

import (
	"context"
	"sync/atomic"
	"time"

	"glimpse/registry/base/meter"
	"glimpse/registry/base/pause"
)

// Pacer keeps a response with image data within a rate. Other responses have a nil Pacer, which never waits.
type Pacer struct {
	ctx     context.Context // of the response body
	rate    *pause.Rate
	paid    int64 // bytes of the last turn that the response has not sent yet
	waiting atomic.Bool
	waited  atomic.Int64 // a time.Duration
}

// NewPacer returns the Pacer of one response. All responses share rate, which may be nil. Waits end with ctx.
func NewPacer(ctx context.Context, rate *pause.Rate) *Pacer { return &Pacer{ctx: ctx, rate: rate} }

// HasLimit reports whether the rate has a limit now.
func (p *Pacer) HasLimit() bool { return p != nil && p.rate.Limit() > 0 }

func (p *Pacer) isWaiting() bool { return p != nil && p.waiting.Load() }

// allow waits until the response may send some of n bytes, and returns their number.
func (p *Pacer) allow(n int64) (int64, error) {
	if !p.HasLimit() {
		return n, nil
	}
	if p.paid == 0 {
		portion, began := p.rate.Portion(n), time.Now()
		defer meter.Begin(p.ctx, meter.SendRate).End()
		p.waiting.Store(true)
		defer p.waiting.Store(false)
		if err := p.rate.Wait(p.ctx, portion); err != nil {
			return 0, err
		}
		p.paid = portion
		p.waited.Add(int64(time.Since(began)))
	}
	return min(n, p.paid), nil
}

func (p *Pacer) countSent(n int64) {
	if p != nil {
		p.paid = max(0, p.paid-n)
	}
}

// AllowAll waits until a response may send n bytes in one write.
func (p *Pacer) AllowAll(n int64) error {
	for n > 0 {
		allowed, err := p.allow(n)
		if err != nil {
			return err
		}
		p.countSent(allowed)
		n -= allowed
	}
	return nil
}

// Waited returns the time for which the limit has delayed the response. p must not be nil.
func (p *Pacer) Waited() time.Duration { return time.Duration(p.waited.Load()) }
