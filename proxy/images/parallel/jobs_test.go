package parallel

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// startTimes runs jobs that take a second each, and returns the second in which each has started.
func startTimes(t *testing.T, jobs ...Job) (seconds []int) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		seconds = make([]int, len(jobs))
		testkit.Must(t, RunJobs(t.Context(), jobs, func(ctx context.Context, i int) error {
			seconds[i] = int(time.Since(began).Seconds())
			return pause.For(ctx, time.Second)
		}, func(_ int, err error) error { return err }))
	})
	return seconds
}

func TestJobsAreLimitedInNumberAndBytes(t *testing.T) {
	half, large, unknown := Job{Size: jobBytes / 2}, Job{Size: 100 * jobBytes}, NewJob(image.Image{ID: "unknown"})
	for name, c := range map[string]struct {
		jobs []Job
		want []int
	}{
		"none":    {},
		"small":   {make([]Job, maxJobs+1), append(make([]int, maxJobs), 1)},
		"deletes": {Deletions(maxJobs/2 + 1), append(make([]int, maxJobs/2), 1)},
		"medium":  {[]Job{half, half, half, {}}, []int{0, 0, 1, 1}},
		"large":   {[]Job{{}, large, {}, {}}, []int{0, 1, 2, 2}},
		"unknown": {[]Job{{}, unknown, {}}, []int{0, 1, 2}},
	} {
		if got := startTimes(t, c.jobs...); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestJobsWithCommonObjectNeverOverlap(t *testing.T) {
	job := func(id string, url secret.Text) Job {
		return NewJob(image.Image{ID: id, Size: new(int64(1)), Locations: []image.Location{{URL: url}}})
	}
	got := startTimes(t, job("a", "file:///old/a"), job("b", "file:///old/b"), job("c", "file:///link/a"),
		job("d", "file:///old/d"), job("d", "file:///new/other"))
	if want := []int{0, 0, 1, 1, 2}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestJobsAreReportedInOrderAlsoAfterFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 3 * maxUnreported
		var begun atomic.Int64
		next := 0
		err := RunJobs(t.Context(), make([]Job, n), func(_ context.Context, i int) error {
			begun.Add(1)
			if time.Sleep(time.Duration(n-i) * time.Second); i == 0 {
				time.Sleep(1000 * time.Hour)
			}
			return fmt.Errorf("%d", i)
		}, func(i int, err error) error {
			if i != next || err.Error() != fmt.Sprint(i) || begun.Load() > int64(i+maxUnreported+2) {
				t.Errorf("report %d is for job %d with %v, after the start of %d", next, i, err, begun.Load())
			}
			next++
			return nil
		})
		if err != nil || next != n {
			t.Errorf("%d reports, %v", next, err)
		}
	})
}

func TestInterruptReportsOnlyJobsThatHaveSucceeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var reported []int
		var begun atomic.Int64
		err := RunJobs(ctx, make([]Job, 100), func(ctx context.Context, i int) error {
			if begun.Add(1); i == 1 || i == 3 {
				return nil
			}
			return pause.For(ctx, time.Hour)
		}, func(i int, _ error) error { reported = append(reported, i); return nil })
		if !errors.Is(err, ctx.Err()) || !slices.Equal(reported, []int{1, 3}) || begun.Load() != maxJobs+2 {
			t.Errorf("%d have begun, %v are reported: %v", begun.Load(), reported, err)
		}
	})
}

func TestErrorOfReportEndsAllJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running atomic.Int64
		fatal, reports := errors.New("fatal"), 0
		err := RunJobs(t.Context(), make([]Job, 3*maxUnreported), func(ctx context.Context, i int) error {
			running.Add(1)
			defer running.Add(-1)
			if i == 1 {
				<-ctx.Done()
			}
			time.Sleep(time.Second)
			return nil
		}, func(int, error) error { reports++; time.Sleep(time.Hour); return fatal })
		if !errors.Is(err, fatal) || reports != 1 || running.Load() != 0 {
			t.Errorf("%d reports, %d still run: %v", reports, running.Load(), err)
		}
	})
}

func TestStoreWithFewConnectionsFailsNoJob(t *testing.T) {
	for connections, wantFailed := range map[int]int{0: 200, 1: 0, 4: 0} {
		synctest.Test(t, func(t *testing.T) {
			var attempts atomic.Int64
			slots, failed := make(chan struct{}, connections), 0
			err := RunJobs(t.Context(), make([]Job, 200), func(context.Context, int) error {
				attempts.Add(1)
				select {
				case slots <- struct{}{}:
					defer func() { <-slots }()
					time.Sleep(time.Second)
					return nil
				default:
					time.Sleep(time.Millisecond)
					return backends.ErrUnavailable
				}
			}, func(_ int, err error) error {
				if err != nil {
					failed++
				}
				return nil
			})
			if err != nil || failed != wantFailed || attempts.Load() > 200+5*maxJobs {
				t.Errorf("%d connections: %d jobs fail in %d attempts: %v", connections, failed, attempts.Load(), err)
			}
		})
	}
}
