package storework

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"glimpse/cmd/glimpse/node/storage"
	"glimpse/cmd/glimpse/ops/doctor"
	"glimpse/proxy/images/parallel"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// mover is a running glimpse store copy --move. The records are its only state, so a repeated command continues.
type mover struct {
	Copy
	w           *storage.Admin
	out         io.Writer
	total       int
	queue       []storage.Move // verified copies, in the order in which they are due
	lackedNodes bool           // old copies stay, because no node could read the new ones

	moved, gone, failed int
	waiting             int // moved images whose old data is not deleted yet
}

func (c Copy) move(ctx context.Context, out io.Writer, w *storage.Admin, list []image.Image) error {
	jobs := c.newJobs(out, w, "copying and verifying", 2, list)
	m := &mover{Copy: c, w: w, out: jobs, total: len(list)}
	err := m.moveAll(ctx, jobs, list)
	if ctx.Err() != nil {
		return errStopped(m.moved, m.total)
	}
	fmt.Fprintf(out, "%d moved, %d moved before or deleted, %d failed\n", m.moved, m.gone, m.failed)
	if m.waiting > 0 {
		fmt.Fprintf(out, "the old data of %s waits for the reaper\n", countImages(m.waiting))
	}
	m.reportParents(ctx)
	if c.All && err == nil {
		err = m.reportRest(ctx)
	}
	if m.failed > 0 && m.lackedNodes {
		err = errors.Join(err, fmt.Errorf("no node runs, so the old copies stay: start the nodes with the store %s, "+
			"and repeat the command", m.To))
	}
	if m.failed > 0 {
		return errors.Join(fmt.Errorf("%d images were not moved", m.failed), err)
	}
	return err
}

// batchTime is the time for which finished copies wait for further ones, because the nodes need seconds to answer.
const batchTime = 20 * time.Second

// moveAll copies the next images while the former ones wait until the nodes know their new copies.
func (m *mover) moveAll(ctx context.Context, jobs *imageJobs, list []image.Image) error {
	if err := m.w.AwaitConfirmation(ctx); err != nil {
		return err
	}
	moves := make([]storage.Move, len(list))
	err := jobs.run(ctx, func(ctx context.Context, i int, progress func(int)) (err error) {
		moves[i], err = m.w.BeginMove(ctx, list[i].ID, m.From, m.To, progress)
		return err
	}, func(i int, err error) error {
		if err == nil {
			m.enqueue(moves[i])
		} else {
			m.report(list[i].ID, err)
		}
		for len(m.queue) > 0 && time.Since(m.queue[0].Due) > batchTime && ctx.Err() == nil {
			if err := m.finishBatch(ctx); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if n := len(m.queue); n > 0 && time.Until(m.queue[n-1].Due) > 10*time.Second && ctx.Err() == nil {
		fmt.Fprintln(m.out, "waiting for registry.max_staleness, until all nodes know the new copies")
	}
	for len(m.queue) > 0 && pause.For(ctx, time.Until(m.queue[min(len(m.queue), storage.MoveBatch)-1].Due)) == nil {
		if err := m.finishBatch(ctx); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// enqueue delays a move whose copy has ended before a former one. So all moves before a due one are due too.
func (m *mover) enqueue(move storage.Move) {
	//mutate:false TestNoMoveIsDueBeforeFormerOnes
	if n := len(m.queue); n > 0 && move.Due.Before(m.queue[n-1].Due) {
		move.Due = m.queue[n-1].Due
	}
	m.queue = append(m.queue, move)
}

// finishBatch finishes the oldest moves that are due. After an error, no further move could succeed.
func (m *mover) finishBatch(ctx context.Context) error {
	n := 1
	for n < min(len(m.queue), storage.MoveBatch) && !time.Now().Before(m.queue[n].Due) {
		n++
	}
	batch := m.queue[:n]
	hasNodes, err := m.w.ConfirmMoves(ctx, m.To, batch)
	if err != nil {
		m.failed = m.total - m.moved - m.gone
		return err
	}
	m.lackedNodes = m.lackedNodes || !hasNodes
	m.queue = m.queue[n:]
	jobs, waits := make([]parallel.Job, n), make([]bool, n)
	for i, move := range batch {
		jobs[i] = move.Job
	}
	return parallel.RunJobs(ctx, jobs, func(ctx context.Context, i int) (err error) {
		waits[i], err = m.w.FinishMove(ctx, batch[i])
		return err
	}, func(i int, err error) error {
		if waits[i] {
			m.waiting++
		}
		m.report(batch[i].ImageID, err)
		return nil
	})
}

// reportParents prevents that an operator removes a Ceph pool that only looks empty.
func (m *mover) reportParents(ctx context.Context) {
	st, err := m.w.FindStore(m.From)
	if err != nil || !st.Traits.Clones {
		return
	}
	report, _ := m.w.CheckStore(ctx, st) // after an error, the text says that the number is unknown
	if text := doctor.DescribeParents(st, report); text != "" {
		fmt.Fprintln(m.out, text)
	}
}

// report prints a line for each image, so that a log shows the progress too.
func (m *mover) report(id string, err error) {
	result := "moved"
	switch {
	case err == nil:
		m.moved++
	case errors.Is(err, storage.ErrNothingToMove):
		m.gone++
		result = err.Error()
	default:
		m.failed++
		result = "stays in " + m.From + ": " + err.Error()
	}
	fmt.Fprintf(m.out, "[%d/%d] %s: %s\n", m.moved+m.gone+m.failed, m.total, id, result)
}

// reportRest prevents that an operator takes the old store for empty.
func (m *mover) reportRest(ctx context.Context) error {
	left := 0
	err := m.w.ForEachAny(ctx, func(i image.Image) error {
		left += min(1, len(m.w.Stores().In(i, m.From)))
		return nil
	})
	if left > m.failed {
		fmt.Fprintf(m.out, "the store %s still has %s: run the command again for new images, "+
			"and on each node with its own folder\n", m.From, countImages(left))
	}
	return err
}
