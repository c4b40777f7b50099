package upstream

import (
	"context"
	"errors"
	"time"

	"glimpse/registry/base/dial"
	"glimpse/registry/base/pause"
)

// Reachable reports whether the upstream service works, and otherwise since when it does not.
func (c *Client) Reachable() (ok bool, since time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.unavailable.IsZero(), c.unavailable
}

// Fault returns the step at which the requests to the upstream service fail.
func (c *Client) Fault() dial.Fault {
	c.mu.Lock()
	defer c.mu.Unlock()
	return dial.Explain(c.cause)
}

// IsSilent reports whether the upstream service accepts connections, but does not answer in time. It may be busy.
func (c *Client) IsSilent() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	step := dial.Explain(c.cause)
	return step == dial.Stall || step == dial.Fault{} && errors.Is(c.cause, context.DeadlineExceeded)
}

// isGone reports an outage in which waiting for an answer has no use.
func (c *Client) isGone() bool {
	works, _ := c.Reachable()
	return !works && !c.IsSilent()
}

// isLongAway reports whether the upstream service has been gone for a long time. Further attempts then fail at once.
// Otherwise a download would wait for a connection with each attempt of each reader. The probe ends this state.
func (c *Client) isLongAway() bool {
	_, since := c.Reachable()
	return c.isGone() && min(time.Since(since), c.sinceData()) > readTimeout/2
}

// sinceData returns the time since image data has last arrived.
func (c *Client) sinceData() time.Duration { return time.Since(time.Unix(0, c.lastData.Load())) }

func (c *Client) noteData(bytes int) {
	if bytes > 0 {
		c.lastData.Store(time.Now().UnixNano())
	}
}

// CheckOutage returns an error if the upstream service was gone before, and still is. A busy service is not gone.
func (c *Client) CheckOutage(ctx context.Context) error {
	if !c.isGone() {
		return nil
	}
	if err := c.Check(ctx); err != nil && !c.IsSilent() {
		return unavailable(err)
	}
	return nil
}

// answersNow reports whether the upstream service answers within answerTimeout. The request may take longer, and then decides
// about an outage.
func (c *Client) answersNow(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	_, _, err := c.tasks.runShared(ctx, "check", probeTimeout, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, c.Check(ctx)
	})
	return err == nil
}

// recordAnswer notes whether the upstream service works. Only the requests of this node itself count. A client
// could make its own requests fail, and then keep a permission that has ended.
func (c *Client) recordAnswer(cause error) {
	c.mu.Lock()
	before, isNews := c.unavailable, dial.IsNews(c.cause, cause)
	c.cause = cause
	if cause == nil {
		c.unavailable = time.Time{}
	} else if before.IsZero() {
		c.unavailable = time.Now()
	}
	c.mu.Unlock()
	switch {
	case cause == nil && !before.IsZero():
		c.cfg.Log.Info("the Image service in registry.url answers again")
	case cause != nil && before.IsZero(), isNews:
		c.cfg.Log.Warn("the Image service in registry.url does not answer; images in use stay available for registry.outage_grace", "error", cause)
	}
	if cause != nil {
		c.startProbe()
	}
}

// startProbe asks the upstream service until it works. So an outage also ends on a node without clients.
func (c *Client) startProbe() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.probing {
		c.probing = c.tasks.start(func(context.Context) { c.probe() })
	}
}

func (c *Client) probe() {
	// An idle connection to a lost machine would use up the time of the first probe, and look like a busy server.
	c.probes.CloseIdleConnections()
	for {
		ctx, cancel := context.WithTimeout(c.tasks.ctx, probeTimeout)
		c.reportWrongAddress(ctx) // recordAnswer gets the result
		cancel()
		c.mu.Lock()
		c.probing = !c.unavailable.IsZero()
		again := c.probing
		c.mu.Unlock()
		if !again || pause.For(c.tasks.ctx, probeInterval) != nil {
			return
		}
	}
}
