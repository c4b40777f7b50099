package auditing

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

const (
	maxUrgent        = 4                      // reports in work at once, so that a large damaged image delays no small one
	resumeInterval   = 100 * time.Millisecond // between two looks of an interrupted audit
	deletionInterval = 10 * time.Second       // between two looks at the record of the audited image
)

// RunOnce audits the locations that are due, and those that are reported meanwhile. Its report counts them: those with
// correct data now, and the others.
func (a *Auditor) RunOnce(ctx context.Context) (total registry.Report, err error) {
	if err := a.config.Audits.ScheduleAudits(ctx, a.config.Period); err != nil {
		return total, err
	}
	type ending struct {
		*pass
		err error
	}
	ended, running := make(chan ending), 0
	start := func(isUrgent bool, work func(*pass) error) {
		running++
		p := &pass{Auditor: a, isUrgent: isUrgent, seen: map[int64]bool{}, failing: map[failureGroup]int{}}
		go func() { ended <- ending{p, work(p)} }()
	}
	startReported := func() {
		for _, r := range a.reports.take(maxUrgent - int(a.urgent.Load())) {
			a.urgent.Add(1)
			start(true, func(p *pass) error { return p.auditReported(ctx, r) })
		}
	}
	startReported()
	start(false, func(p *pass) error { return p.auditRegularly(ctx) })
	for running > 0 {
		select {
		case <-a.reports.wake:
		case e := <-ended:
			if running--; e.isUrgent {
				a.urgent.Add(-1)
			}
			total.Add(e.report)
			err = cmp.Or(err, e.err)
		}
		//mutate:false TestReportInterruptsAudit
		if ctx.Err() == nil {
			startReported()
		}
	}
	if err != nil {
		return total, err
	}
	return total, a.CountDamaged(ctx)
}

func (p *pass) isInterrupted() bool { return !p.isUrgent && p.urgent.Load() > 0 }

// giveWay makes the regular audits wait, so that repairs get the whole rate.
func (p *pass) giveWay(ctx context.Context) (err error) {
	for err == nil && p.isInterrupted() {
		err = pause.For(ctx, resumeInterval)
	}
	return err
}

var errInterrupted = errors.New("reported damage comes first")

// read copies the bytes from off to end within the rate. It closes the stream for an interruption, because a repair may
// need the last one of max_streams, and because servers end idle responses.
func (p *pass) read(ctx context.Context, from origin.Resolved, off, end int64, w io.Writer) error {
	for {
		n, err := p.config.Reader.ReadRange(ctx, from, off, end-off, interruptibleWriter{p, pause.NewWriter(ctx, w)})
		if !errors.Is(err, errInterrupted) {
			return err
		}
		off += n
		if err := p.giveWay(ctx); err != nil {
			return err
		}
	}
}

type interruptibleWriter struct {
	pass *pass
	w    io.Writer
}

func (w interruptibleWriter) Write(b []byte) (int, error) {
	//mutate:false TestReportInterruptsAudit
	if w.pass.isInterrupted() {
		return 0, errInterrupted
	}
	return w.w.Write(b)
}

// isDeleted is false if the database does not answer.
func (a *Auditor) isDeleted(ctx context.Context, d registry.LocationAudit) bool {
	m, err := a.config.Registry.Get(ctx, d.ImageID)
	if err != nil {
		return image.KindOf(err) == image.NotFound
	}
	return !slices.ContainsFunc(m.Locations, func(l image.Location) bool { return l.ID == d.LocationID })
}
