package push

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/pause"
)

// outcomeLimit returns how long a push waits for a service that does not answer, or that still stores the data. Tests
// replace it.
var outcomeLimit = func(stall time.Duration) time.Duration { return max(5*time.Minute, stall) }

const (
	// questionTimeout limits one request of this wait, so that a dead connection does not use up the time.
	questionTimeout = 30 * time.Second
	// quietTime is the part of the wait of which the user learns nothing.
	quietTime = time.Second
)

// unknownOutcomeError ends a push whose image may be complete and right. Nothing may delete this image.
type unknownOutcomeError struct {
	id    string
	known string // a clause that says what has happened for certain
	cause error
}

func (e unknownOutcomeError) Error() string {
	return fmt.Sprintf("%s, but the result is unknown: %s. The image was not deleted; "+
		"check it with `glimpse image show %s`", e.known, strings.TrimSuffix(e.cause.Error(), "."), e.id)
}

func (e unknownOutcomeError) Unwrap() error { return e.cause }

func isOutcomeUnknown(err error) bool {
	_, ok := errors.AsType[unknownOutcomeError](err)
	return ok
}

// await repeats ask while its error has the code Unreachable. A failure is an unknownOutcomeError, except for an
// interrupt at the start: that interrupt was meant for the transfer, and may have cut the input of a pipe.
func (c Config) await(ctx context.Context, id, known string, ask func(context.Context) error) error {
	begin, isAnnounced := time.Now(), false
	limit := outcomeLimit(c.StallTimeout)
	backoff := pause.Backoff{First: firstPoll, Max: lastPoll}
	for {
		asking, cancel := context.WithTimeout(ctx, questionTimeout)
		err := ask(asking)
		cancel()
		if err == nil {
			return nil
		}
		waits := imageapi.CodeOf(err) == imageapi.Unreachable && time.Since(begin) < limit && ctx.Err() == nil
		if waits && !isAnnounced && time.Since(begin) >= quietTime {
			isAnnounced = true
			c.warn(fmt.Sprintf("%s; waiting up to %s for the result, because %v", known, limit, err))
		}
		if waits && backoff.Wait(ctx) == nil {
			continue
		}
		if ctx.Err() != nil && time.Since(begin) < quietTime {
			return ctx.Err()
		}
		if ctx.Err() != nil {
			err = errors.New("the wait has ended early")
		}
		return unknownOutcomeError{id, known, err}
	}
}

// awaitImage returns the record of an image as soon as the service no longer stores its data.
func (c Config) awaitImage(ctx context.Context, id, known string, isAcknowledged bool) (m imageapi.Image, err error) {
	err = c.await(ctx, id, known, func(ctx context.Context) (err error) {
		m, err = c.Session.ShowImage(ctx, id)
		// An image has the status uploading from the first staged byte on, and gets its size after the last one.
		isStaging := m.Status == "uploading" && m.Size == nil && !isAcknowledged
		//mutate:false TestPushWaitsForOutcomeOfCompleteUpload
		if err == nil && (m.Status == "saving" || m.Status == "importing" || isStaging) {
			return imageapi.Errorf(imageapi.Unreachable, "the image still has the status %s", m.Status)
		}
		return err
	})
	return m, err
}

// mayHaveSucceeded reports whether the service may have accepted a request. A conflict is the answer to a load balancer
// that has repeated the request.
func mayHaveSucceeded(err error) bool {
	return err == nil || imageapi.CodeOf(err) == imageapi.Unreachable || imageapi.IsConflict(err)
}

// explainRemains adds to the cause of a failed push that its image could not be deleted.
func explainRemains(cause error, id string, deleteErr error) error {
	if imageapi.StatusOf(deleteErr) == http.StatusUnauthorized {
		return fmt.Errorf("%w; the login has expired, so the unusable image stays. "+
			"After a new login, run `glimpse image delete %s`", cause, id)
	}
	return fmt.Errorf("%w; could not delete image %s: %w; later, run `glimpse image delete %[2]s`",
		cause, id, deleteErr)
}

// adviseOnUpload tells the user how to recognize a good image. Nobody else knows the hash of a pipe's data.
func adviseOnUpload(err error, expected string, digest []byte) error {
	switch {
	case !isOutcomeUnknown(err):
	case expected != "active":
		return fmt.Errorf("%w. The data was only staged, and no import has begun", err)
	case digest != nil:
		return fmt.Errorf("%w. The image must be active, and the SHA-512 of the data is %x", err, digest)
	}
	return err
}
