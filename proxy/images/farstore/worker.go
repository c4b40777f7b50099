package farstore

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// Serve answers the call of another node, whose id is from. It returns when that node closes the connection or is silent, or
// when ctx ends.
func (s *Service) Serve(ctx context.Context, from string, conn net.Conn) {
	l := newLink(ctx, conn, transferSilence)
	defer l.close()
	q, err := l.receive(ctx)
	if err != nil {
		return
	}
	c := &call{Service: s, link: l, from: from}
	if reason := c.answer(l.ctx, q); reason != nil {
		c.reply(message{Op: q.Op, Declined: reason.Error()}, nil)
	}
	for err == nil {
		_, err = l.receive(ctx)
	}
}

// call is the work for one connection.
type call struct {
	*Service
	link *link
	from string
}

// reply sends an answer. The caller can't have it after the end of the link, so the error does not matter.
func (c *call) reply(a message, err error) {
	if c.link.ctx.Err() == nil { // otherwise, err may only say that this node stops
		a.Failure = newFailure(err)
		_ = c.link.send(c.link.ctx, a, nil)
	}
}

// answer does the work, or returns the reason why this node declines it.
func (c *call) answer(ctx context.Context, q message) error {
	isMember := c.cfg.IsMember(ctx, c.from)
	if q.Op == opCopy {
		c.serveCopy(ctx, q, isMember)
		return nil
	}
	//mutate:false TestHypervisorsAreRefused
	if !isMember {
		if err := c.checkClientCall(ctx, q); err != nil {
			return err
		}
	}
	st, ok := c.configured[q.Store]
	if !ok {
		return errors.New("its configuration lacks the store")
	}
	if q.NoRetries {
		st.Backend = backends.WithoutRetries(st.Backend)
	}
	//mutate:false TestProposedLocationStaysProposed
	if q.Proposed {
		ctx = backends.WithProposedLocation(ctx)
	}
	a := message{Op: q.Op}
	var err error
	switch q.Op {
	case opStat, opInUse, opOpen:
		return c.answerAt(ctx, st, q)
	case opCreate:
		return c.write(ctx, st, q)
	case opDirect:
		var at backends.Locator
		if at, err = directLocation(ctx, st.Backend, q.Image); err == nil {
			a.At, err = toPlace(at)
		}
	case opDispose:
		err = c.dispose(ctx, st, q.Upload)
	case opSweep:
		//mutate:replace TestEachCallReportsErrorOfWorkerOrOfStandIn q.Idle => 0
		a.Swept, err = c.cfg.Tasks.SweepHere(ctx, st.ID, q.Idle)
	case opCheck:
		a.Checked, err = c.cfg.Tasks.CheckHere(ctx, st)
	default:
		return errors.New("its version does not know the call")
	}
	c.reply(a, err)
	return nil
}

// answerAt is answer for the calls about a location.
func (c *call) answerAt(ctx context.Context, st origin.Store, q message) error {
	at, err := c.findLocator(ctx, q.At)
	//mutate:false TestWorkerDoesNothingWithoutRecord
	if err != nil {
		return err
	}
	a := message{Op: q.Op}
	switch q.Op {
	case opStat:
		var info backends.Info
		info, err = st.Backend.Stat(ctx, at)
		a.Size, a.Validator = info.Size, []byte(info.Validator)
	case opInUse:
		a.InUse, err = backends.InUse(ctx, st.Backend, at)
	case opOpen:
		if q.Purpose == backends.PurposeAudit {
			ctx = backends.WithPurpose(ctx, q.Purpose)
		}
		var r io.ReadCloser
		//mutate:replace TestFarReadNoticesChangedObject string(q.Validator) => ""
		if r, err = c.open(ctx, st, at, string(q.Validator), q); err == nil {
			defer r.Close()
			c.reply(a, nil)
			a.Op, err = opEnd, c.sendObject(ctx, r)
		}
	}
	c.reply(a, err)
	return nil
}

// open reads for checks and copies in the same way as for those of this node. The reads for a cache are small, and
// their node sends several of them at once.
func (c *call) open(
	ctx context.Context, st origin.Store, at backends.Locator, validator string, q message,
) (io.ReadCloser, error) {
	if q.Purpose != backends.PurposeAudit || q.Size <= 0 {
		return st.Backend.Open(ctx, at, validator, q.Off, q.Size)
	}
	object := origin.Resolved{Store: &st, Locator: at, Object: chunk.Object{Validator: validator}}
	body := pause.Pipe(ctx, func(ctx context.Context, w io.Writer) error {
		_, err := c.cfg.Reader().ReadRange(ctx, object, q.Off, q.Size, w)
		return err
	})
	r := bufio.NewReader(body)
	if _, err := r.Peek(1); err != nil { // the caller can still turn to another worker
		_ = body.Close() // never fails
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{r, body}, nil
}

func (c *call) sendObject(ctx context.Context, r io.Reader) error {
	buffer := make([]byte, blockSize)
	for off := int64(0); ; {
		block := buffer[:c.cfg.SendRate.Portion(blockSize)]
		// io.ReadFull would report a short last block like an object that ends too early.
		var n int
		var err error
		for n < len(block) && err == nil {
			var k int
			k, err = r.Read(block[n:])
			n += k
		}
		if n > 0 {
			m := dataMessage(off, block[:n])
			//mutate:replace TestReadsKeepSendRateOfWorker len(m.data) => 0
			if err := c.cfg.SendRate.Wait(ctx, int64(len(m.data))); err != nil {
				return err
			}
			if err := c.link.send(ctx, m, nil); err != nil {
				return err
			}
			off += int64(n)
		}
		if err == io.EOF { // an error that wraps it is no end
			return nil
		} else if err != nil {
			return err
		}
	}
}

// Limits for the removal of one object.
const (
	disposeTimeout = time.Minute
	// Outside the zone, the store may be out of reach, and a request waits. The reaper continues later.
	distantDisposeTimeout = 5 * time.Second
)

// dispose removes the object of an upload in this store if the database permits it. It continues if the caller leaves,
// because a second permission would block the name of the object for a day.
func (s *Service) dispose(ctx context.Context, st origin.Store, token string) error {
	limit := disposeTimeout
	if st.Zone != s.cfg.Zone {
		limit = distantDisposeTimeout
	}
	//mutate:replace TestDisposalOutlastsItsCaller context.WithoutCancel(ctx) => ctx
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
	defer cancel()
	up, _, err := s.cfg.Registry.LoadUpload(ctx, token)
	switch {
	case image.KindOf(err) == image.Gone: // purged together with its image
		return nil
	//mutate:false TestEachCallReportsErrorOfWorkerOrOfStandIn
	case err != nil:
		return err
	//mutate:false TestWorkerDisposesOnlyInItsWritableStore
	case up.Store != st.ID || st.ReadOnly:
		return errors.New("the upload is in another store, or the store is read-only")
	}
	return s.cfg.Tasks.DisposeHere(ctx, up)
}
