package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"glimpse/cmd/glimpse/internal/storage"
	"glimpse/registry/image"
	"glimpse/registry/pause"
)

// mover is a running glimpse store copy --move. The records are its only state, so a repeated command continues.
type mover struct {
	storeCopy
	w     *storage.Admin
	out   io.Writer
	total int
	queue []storage.Move // verified copies, the oldest first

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
	if c.All && err == nil {
		err = m.reportRest(ctx)
	}
	if m.failed > 0 {
		return errors.Join(fmt.Errorf("%d images were not moved", m.failed), err)
	}
	return err
}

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
		for len(m.queue) > 0 && !time.Now().Before(m.queue[0].Due) {
			m.finishNext(ctx)
		}
	}
	if n := len(m.queue); n > 0 && time.Until(m.queue[n-1].Due) > 10*time.Second && ctx.Err() == nil {
		fmt.Fprintln(m.out, "waiting for registry.max_staleness, until all nodes know the new copies")
	}
	for len(m.queue) > 0 && pause.For(ctx, time.Until(m.queue[0].Due)) == nil {
		m.finishNext(ctx)
	}
	return ctx.Err()
}

func (m *mover) finishNext(ctx context.Context) {
	move := m.queue[0]
	m.queue = m.queue[1:]
	waits, err := m.w.FinishMove(ctx, move)
	if waits {
		m.waiting++
	}
	m.report(ctx, move.ImageID, err)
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
	err := m.w.ForEachImage(ctx, func(i image.Image) error {
		left += min(1, len(m.w.Stores().In(i, m.From)))
		return nil
	})
	if left > m.failed {
		fmt.Fprintf(m.out, "the store %s still has %s: run the command again for new images, "+
			"and on each node with its own folder\n", m.From, pluralize(left, "image"))
	}
	return err
}
