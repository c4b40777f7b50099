package proxy

import (
	"context"
	"sync/atomic"
	"time"

	"glimpse/proxy/compression"
	"glimpse/registry/meter"
	"glimpse/registry/pause"
)

// pacer keeps a response with image data within Config.SendRate. Other responses have a nil pacer, which never waits.
type pacer struct {
	ctx     context.Context // of the response body
	rate    *pause.Rate
	paid    int64 // bytes of the last turn that the response has not sent yet
	waiting atomic.Bool
	waited  atomic.Int64 // a time.Duration
}

func (s *Server) newPacer(ctx context.Context) *pacer { return &pacer{ctx: ctx, rate: s.cfg.SendRate} }

func (p *pacer) hasLimit() bool { return p != nil && p.rate.Limit() > 0 }

func (p *pacer) isWaiting() bool { return p != nil && p.waiting.Load() }

// allow waits until the response may send some of n bytes, and returns their number.
func (p *pacer) allow(n int64) (int64, error) {
	if !p.hasLimit() {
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

func (p *pacer) countSent(n int64) {
	if p != nil {
		p.paid = max(0, p.paid-n)
	}
}

// allowAll waits until a response may send n bytes in one write.
func (p *pacer) allowAll(n int64) error {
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

// addWaits makes the limit count as a slow connection, on which compression saves time.
func (p *pacer) addWaits(m compression.Meter) compression.Meter {
	return func() compression.Delivery {
		d := m()
		d.Busy += time.Duration(p.waited.Load())
		return d
	}
}
