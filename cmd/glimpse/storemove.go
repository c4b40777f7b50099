package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"glimpse/cmd/glimpse/doctor"
	"glimpse/cmd/glimpse/internal/storage"
	"glimpse/registry/image"
	"glimpse/registry/pause"
)

// mover is a running glimpse store copy --move. The records are its only state, so a repeated command continues.
type mover struct {
	storeCopy
	w           *storage.Admin
	out         io.Writer
	total       int
	queue       []storage.Move // verified copies, the oldest first
	lackedNodes bool           // old copies stay, because no node could read the new ones

	moved, gone, failed int
	waiting             int // moved images whose old data is not deleted yet
}

func (c storeCopy) move(ctx context.Context, out io.Writer, w *storage.Admin, list []image.Image) error {
	m := &mover{storeCopy: c, w: w, out: out, total: len(list)}
	err := m.moveAll(ctx, list)
	if ctx.Err() != nil {
		return fmt.Errorf("stopped after %d of %d images; run the same command again to continue", m.moved, m.total)
	}
	fmt.Fprintf(out, "%d moved, %d moved before or deleted, %d failed\n", m.moved, m.gone, m.failed)
	if m.waiting > 0 {
		fmt.Fprintf(out, "the old data of %s waits for the reaper\n", pluralize(m.waiting, "image"))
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
func (m *mover) moveAll(ctx context.Context, list []image.Image) error {
	if err := awaitConfirmation(ctx, m.w); err != nil {
		return err
	}
	for i := 0; i < len(list) && ctx.Err() == nil; i++ {
		b := newProgressBar(2*imageSize(list[i]), fmt.Sprintf("copying and verifying %d of %d", i+1, m.total))
		move, err := m.w.BeginMove(ctx, list[i].ID, m.From, m.To, func(n int) { _ = b.Add(n) })
		_ = b.Finish()
		if err == nil {
			m.queue = append(m.queue, move)
		} else {
			m.report(ctx, list[i].ID, err)
		}
		for len(m.queue) > 0 && time.Since(m.queue[0].Due) > batchTime && ctx.Err() == nil {
			if err := m.finishBatch(ctx); err != nil {
				return err
			}
		}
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
	for _, move := range batch {
		waits, err := m.w.FinishMove(ctx, move)
		if waits {
			m.waiting++
		}
		m.report(ctx, move.ImageID, err)
	}
	return nil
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
func (m *mover) report(ctx context.Context, id string, err error) {
	result := "moved"
	switch {
	case err == nil:
		m.moved++
	case ctx.Err() != nil:
		return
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
			"and on each node with its own folder\n", m.From, pluralize(left, "image"))
	}
	return err
}
