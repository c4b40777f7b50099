package pause

import (
	"context"
	"errors"
	"sync"
	"time"
)

// FirstAnswer asks the questions in order: the next one after an error, or after the interval. It returns the first answer or final
// error, and else the first error. All questions have ended by then.
func FirstAnswer[T any](
	ctx context.Context, interval time.Duration, questions []func(context.Context) (T, error), isFinal func(error) bool,
) (none T, first error) {
	if len(questions) == 0 {
		return none, errors.ErrUnsupported
	}
	type result struct {
		answer T
		err    error
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result, len(questions))
	for open := len(questions); open > 0; {
		var next <-chan time.Time
		if len(questions) > 0 {
			ask := questions[0]
			questions, next = questions[1:], time.After(interval)
			running.Go(func() {
				r := result{err: context.Cause(ctx)}
				if r.err == nil {
					r.answer, r.err = ask(ctx)
				}
				results <- r
			})
		}
		select {
		case <-next:
		case r := <-results:
			if r.err == nil || isFinal(r.err) {
				return r.answer, r.err
			}
			if open--; first == nil {
				first = r.err
			}
		}
	}
	return none, first
}
