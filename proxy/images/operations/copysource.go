package operations

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// A copy between zones continues at the same byte after an interruption of at most maxInterruption. After a longer one, the
// copy ends, so that it keeps no other one waiting.
const (
	maxInterruption   = 2 * time.Minute
	interruptionPause = time.Second
)

// copySource is the data for a copy. A copy within a zone reads the store. All others read through the cache: the data then
// crosses the WAN compressed, without its zeros, and only if the zone does not have it.
type copySource struct {
	origin.Resolved
	s    *Copier
	m    image.Image
	body chunk.Body // nil: the store is read
}

// openCopySource returns an error if no data can be read now. The caller closes the result.
func (s *Copier) openCopySource(ctx context.Context, m image.Image, to *origin.Store) (*copySource, error) {
	t, err := s.resolver.Resolve(ctx, m)
	if err != nil {
		return nil, markInterruption(err)
	}
	c := &copySource{Resolved: t, s: s, m: m}
	i := slices.IndexFunc(m.Locations, func(l image.Location) bool { return l.ID == t.LocationID })
	near, err := s.resolver.IsNear(ctx, m.Locations[i])
	near = near && !s.reader.ReadsThroughOthers(t) && !s.copyThroughCache
	c.m.Status = image.Active // the data of an import is complete before its image is active
	if err != nil || s.cache == nil || t.Object.Size == 0 || near && (t.Store.Zone != "" || to.Zone == "") {
		return c, err
	}
	c.Resolved, c.body, err = c.openAt(ctx, 0)
	return c, err
}

// openAt opens the first location that the cache can read.
func (c *copySource) openAt(ctx context.Context, off int64) (origin.Resolved, chunk.Body, error) {
	copies, err := c.s.resolver.FindCopies(ctx, c.m)
	for err == nil {
		var body chunk.Body
		o := copies.Object.With(chunk.BackgroundPurpose(c.m.Properties))
		if body, err = c.s.cache.Open(ctx, o, off, o.Size-off); err == nil {
			return copies.Resolved, body, nil
		}
		err = copies.Next(ctx, err)
	}
	return origin.Resolved{}, nil, markInterruption(err)
}

// writeTo writes all data.
func (c *copySource) writeTo(ctx context.Context, w io.Writer) error {
	out := &copyOutput{to: w, lastWrite: time.Now()}
	if c.body == nil {
		return c.readStore(ctx, out)
	}
	_, err := c.body.WriteTo(out)
	//mutate:replace TestCopyBetweenZonesContinuesOnlyWithTheSameData out.err == nil => true
	for err != nil && out.err == nil {
		err = origin.UserError(markInterruption(err))
		if !origin.IsOutage(err) || time.Since(out.lastWrite) > maxInterruption || pause.For(ctx, interruptionPause) != nil {
			return err
		}
		err = c.resume(ctx, out)
	}
	return err
}

// readStore continues through the cache if the store fails on this node, because other nodes then read it.
func (c *copySource) readStore(ctx context.Context, out *copyOutput) error {
	_, err := c.s.reader.Transfer(ctx, c.Resolved, out)
	if err == nil || out.err != nil || ctx.Err() != nil || c.s.cache == nil || !c.s.reader.OthersMayRead(c.Resolved, err) {
		return err
	}
	if rest := c.resume(ctx, out); rest == nil || out.err != nil {
		return rest
	}
	return err
}

// resume writes the rest of the data.
func (c *copySource) resume(ctx context.Context, out *copyOutput) error {
	c.close()
	next, body, err := c.openAt(ctx, out.written)
	if err != nil {
		return err
	}
	c.body = body
	// Without a hash, nothing would show that the two parts belong to different data.
	//mutate:false TestCopyBetweenZonesContinuesOnlyWithTheSameData
	if key := c.Object.Key; next.Object.Key != key && next.Object.FormerKey != key {
		out.err = origin.Unavailable(fmt.Errorf("the location of the copy's first part does not answer: %w", backends.ErrUnavailable))
		return out.err
	}
	_, err = body.WriteTo(out)
	return err
}

func (c *copySource) close() {
	if c.body != nil {
		_ = c.body.Close() // opened for reading only
		c.body = nil
	}
}

// copyOutput tells the errors of the writer from those of the reader.
type copyOutput struct {
	to        io.Writer
	written   int64
	lastWrite time.Time
	err       error
}

func (o *copyOutput) Write(p []byte) (n int, err error) {
	n, o.err = o.to.Write(p)
	o.written, o.lastWrite = o.written+int64(n), time.Now()
	return n, o.err
}

// markInterruption makes an error of reading an outage if it says nothing about the data.
func markInterruption(err error) error {
	for _, cause := range []error{chunk.ErrUnresolved, chunk.ErrNotResident, io.ErrUnexpectedEOF, context.DeadlineExceeded} {
		if errors.Is(err, cause) {
			return origin.Unavailable(errors.Join(err, backends.ErrUnavailable))
		}
	}
	return err
}
