package push

import (
	"context"
	"regexp"
	"strconv"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/pause"
)

// The interval between two requests for the task's status grows between these limits.
const (
	firstPoll = 50 * time.Millisecond
	lastPoll  = 2 * time.Second
)

// copiedData finds the progress in a task's message.
var copiedData = regexp.MustCompile(`^Copied (\d+) MiB`)

// importData starts an import and waits for its end.
func (c Config) importData(ctx context.Context, id string, i imageapi.Import) (m imageapi.Image, err error) {
	if err := c.startImport(ctx, id, i); err != nil {
		return m, err
	}
	if err := c.waitForImport(ctx, id); err != nil {
		return m, err
	}
	m, err = c.awaitImage(ctx, id, "the import of image "+id+" has ended", true)
	if err == nil && m.Status != "active" {
		err = imageapi.Errorf(imageapi.Failed, "the import has ended, but image %s is %s", id, m.Status)
	}
	return m, err
}

// startImport requests the import. If a response is lost, it looks for the task.
func (c Config) startImport(ctx context.Context, id string, i imageapi.Import) error {
	for attempt := 0; ; attempt++ {
		err := c.Session.ImportImage(ctx, id, i)
		if err == nil || !mayHaveSucceeded(err) || pause.For(ctx, firstRetryDelay<<attempt) != nil {
			return err
		}
		t, unknown := c.awaitTask(ctx, id, "the import of image "+id+" was requested")
		if unknown != nil || t.ID != "" {
			return unknown
		}
		if imageapi.IsConflict(err) || attempt == maxAttempts-1 {
			return err
		}
	}
}

func (c Config) awaitTask(ctx context.Context, id, known string) (t imageapi.Task, err error) {
	err = c.await(ctx, id, known, func(ctx context.Context) (err error) {
		t, err = c.Session.LastTask(ctx, id)
		return err
	})
	return t, err
}

// waitForImport waits for the end of the task and reports its progress.
func (c Config) waitForImport(ctx context.Context, id string) error {
	var reported int64
	backoff := pause.Backoff{First: firstPoll, Max: lastPoll}
	for {
		t, err := c.awaitTask(ctx, id, "the service has begun the import of image "+id)
		if n := copiedBytes(t.Message); c.URL != "" && n > reported {
			c.Progress(n - reported)
			reported = n
		}
		switch {
		case err != nil:
			return err
		case t.Status == "success":
			return nil
		case t.Status == "failure":
			return imageapi.Errorf(imageapi.Failed, "the import failed: %s", t.Message)
		}
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
}

func copiedBytes(message string) int64 {
	found := copiedData.FindStringSubmatch(message)
	if found == nil {
		return 0
	}
	n, err := strconv.ParseInt(found[1], 10, 40)
	if err != nil {
		return 0
	}
	return n << 20
}
