package storework

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"

	"glimpse/cmd/glimpse/commands/progress"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/proxy/images/parallel"
	"glimpse/registry/image"

	"github.com/dustin/go-humanize/english"
	"github.com/schollz/progressbar/v3"
)

// imageJobs runs the jobs of a command with one progress bar. Its Write prints a line in place of the bar.
type imageJobs struct {
	jobs []parallel.Job
	out  io.Writer

	mu   sync.Mutex
	bar  *progressbar.ProgressBar
	left []int64 // bytes of each job that the bar has not counted
}

// newImageJobs has a job for each image. Each job counts the bytes of its image as often as passes says.
func newImageJobs(out io.Writer, what string, passes int64, list []image.Image) *imageJobs {
	j, total := &imageJobs{out: out}, int64(0)
	for _, m := range list {
		j.jobs, j.left = append(j.jobs, parallel.NewJob(m)), append(j.left, passes*ImageSize(m))
		total += passes * ImageSize(m)
	}
	j.bar = progress.NewBar(total, what)
	return j
}

// run is parallel.RunJobs.
func (j *imageJobs) run(
	ctx context.Context, work func(ctx context.Context, i int, progress func(int)) error, report func(int, error) error,
) error {
	defer func() { _ = j.bar.Finish() }()
	return parallel.RunJobs(ctx, j.jobs, func(ctx context.Context, i int) error {
		defer j.count(i, j.left[i]) // also a skipped or failed image advances the bar
		return work(ctx, i, func(n int) { j.count(i, int64(n)) })
	}, report)
}

func (j *imageJobs) count(i int, n int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	n = min(n, j.left[i])
	j.left[i] -= n
	_ = j.bar.Add64(n)
}

func (j *imageJobs) Write(p []byte) (int, error) {
	j.mu.Lock()
	_ = j.bar.Clear()
	j.mu.Unlock()
	return j.out.Write(p)
}

// forEachImage calls fn in the order of the ids. Without ids, it takes all images with data.
func forEachImage(ctx context.Context, w *storage.Admin, ids []string, fn func(image.Image) error) error {
	//mutate:true cmd/glimpse/commands.TestStoreCommandsChangeOnlySelectedData
	if len(ids) == 0 {
		return w.ForEachImage(ctx, fn)
	}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		m, err := w.DB.Images.Get(ctx, id)
		if err == nil {
			err = fn(m)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func errStopped(done, total int) error {
	return fmt.Errorf("stopped after %d of %d images; run the same command again to continue", done, total)
}

// ImageSize returns 0 if the size is unknown.
func ImageSize(m image.Image) int64 {
	if m.Size == nil {
		return 0
	}
	return *m.Size
}

func countImages(n int) string { return english.Plural(n, "image", "") }
