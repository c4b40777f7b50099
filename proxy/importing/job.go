package importing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/pause"
)

const (
	// endTime limits the work for a task after its context has ended.
	endTime = 30 * time.Second
	// maxAttempts ends a task that has stopped so many nodes.
	maxAttempts = 5
)

// job is a task that this node runs.
type job struct {
	registry.TaskRun
	token  image.Secret // of the user; "" if another node has started the task
	uri    string       // of WebDownload, with its credentials
	held   bool         // the job has a place in Service.held
	began  time.Time
	copied atomic.Int64 // bytes
}

// parameters are the description of an import in the input of its task.
type parameters struct {
	method      Method
	uri         string
	remote      RemoteImage
	stores      []string
	mustSucceed bool
}

// parameters reads the input, which may come from the registry.
func (j *job) parameters() (p parameters) {
	req, _ := j.Input["import_req"].(map[string]any)
	method, _ := req["method"].(map[string]any)
	text := func(name string) string { v, _ := method[name].(string); return v }
	p.method, p.uri = Method(text("name")), text("uri")
	p.remote = RemoteImage{Region: text("glance_region"), ImageID: text("glance_image_id"), Interface: text("glance_service_interface")}
	p.mustSucceed = req["all_stores_must_succeed"] != false
	switch stores := j.Input["backend"].(type) {
	case []string:
		p.stores = slices.Clone(stores)
	case []any:
		for _, v := range stores {
			if id, ok := v.(string); ok {
				p.stores = append(p.stores, id)
			}
		}
	}
	if j.uri != "" {
		p.uri = j.uri
	}
	return p
}

var (
	errNoToken  = image.Errorf(image.Unavailable, "The node that ran the import has stopped. The import needs your token or password, and no other node has it. Import the image again.")
	errAttempts = image.Errorf(image.Unavailable, "The import was interrupted %d times. Import the image again.", maxAttempts)
	errDeleted  = image.Errorf(image.Gone, "The image was deleted during the import.")
)

// runJob runs a job and ends its task. It renews the lease until then.
func (s *Service) runJob(parent context.Context, j *job, hasSlot bool) {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	stop := s.renew(ctx, j, cancel)
	hasSlot = hasSlot || s.slots.Wait(ctx, j.Owner, 0)
	_ = s.renewOnce(ctx, j, "", cancel)
	err := context.Cause(ctx)
	if err == nil {
		err = registry.OutlastOutage(ctx, func() error { return s.execute(ctx, j) })
	}
	cause := context.Cause(ctx)
	stop()
	if hasSlot {
		s.slots.Release(j.Owner)
	}
	log := s.cfg.Log.With("image", j.ImageID, "task", j.ID, "method", string(j.parameters().method))
	switch {
	case errors.Is(cause, errDeleted):
		s.end(parent, j, cause)
	case image.KindOf(cause) == image.Gone:
		log.Warn("an import has ended on this node, because another node runs it")
	case err != nil && parent.Err() != nil:
		s.giveUp(parent, j)
	default:
		s.end(parent, j, err)
	}
}

// progressInterval is the time after which the message of a task shows new progress.
const progressInterval = 2 * time.Second

// progressMessage returns the text in which clients of Glance find the progress.
func (j *job) progressMessage() string { return fmt.Sprintf("Copied %d MiB", j.copied.Load()>>20) }

// renew renews the lease and stores the progress until stop is called.
func (s *Service) renew(ctx context.Context, j *job, cancel context.CancelCauseFunc) (stop func()) {
	renewed, stored := time.Now(), ""
	return pause.Every(ctx, min(s.cfg.LeaseRenew, progressInterval), func(ctx context.Context) {
		message := j.progressMessage()
		if message == stored && time.Since(renewed) < s.cfg.LeaseRenew {
			return
		}
		if s.renewOnce(ctx, j, message, cancel) == nil { // else it tries again soon, before another node claims the task
			renewed, stored = time.Now(), message
		}
	})
}

// renewOnce cancels the job if another node has claimed the task, or if the image is deleted.
func (s *Service) renewOnce(ctx context.Context, j *job, message string, cancel context.CancelCauseFunc) error {
	err := s.cfg.Registry.RenewTask(ctx, j.TaskRun, message)
	switch image.KindOf(err) {
	case image.Gone:
		cancel(err)
	case image.NotFound:
		cancel(errDeleted)
	}
	return err
}

// giveUp lets another node continue, because this one stops. Without the token of the user, no other can.
func (s *Service) giveUp(ctx context.Context, j *job) {
	if j.NeedsToken {
		s.end(ctx, j, errNoToken)
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endTime)
	defer cancel()
	if err := s.cfg.Registry.ReleaseTask(ctx, j.TaskRun); err != nil {
		s.cfg.Log.Warn("another node continues an import only when its lease has expired", "image", j.ImageID, "task", j.ID, "error", err)
	}
}

// succeed sets the result of a successful task.
func (s *Service) succeed(j *job) {
	at := time.Now().UTC().Add(s.cfg.TaskTTL).Truncate(time.Second)
	j.Status, j.Message, j.ExpiresAt = registry.TaskSuccess, j.progressMessage(), &at
	j.Result = map[string]any{"image_id": j.ImageID}
}

// end stores the result and releases the image in one transaction. Without an answer, another node claims the task.
func (s *Service) end(parent context.Context, j *job, cause error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(parent), endTime)
	defer cancel()
	p := j.parameters()
	s.succeed(j)
	if cause != nil {
		j.Status, j.Result, j.Message = registry.TaskFailure, nil, userMessage(cause)
	}
	var removed []image.Location
	change := func(m *image.Image) (err error) {
		if m.Properties[lockProperty] != j.ID { // a Glance has taken the lock
			removed = nil
			return nil
		}
		delete(m.Properties, lockProperty)
		before := m.Locations
		if cause == nil {
			err = s.finishImage(m, p)
		} else {
			err = s.revertImage(m, p)
		}
		removed = slices.DeleteFunc(slices.Clone(before), func(l image.Location) bool {
			return slices.ContainsFunc(m.Locations, func(o image.Location) bool { return o.ID == l.ID })
		})
		return err
	}
	var m image.Image
	err := registry.OutlastOutage(ctx, func() (err error) { m, err = s.cfg.Registry.EndTask(ctx, j.TaskRun, change); return err })
	log := s.cfg.Log.With("image", j.ImageID, "task", j.ID, "method", string(p.method), "duration", time.Since(j.began).Seconds())
	if k := image.KindOf(err); cause == nil && (k == image.Invalid || k == image.Conflict) { // the image can't become active
		s.end(parent, j, err)
		return
	}
	if err != nil {
		log.Warn("the end of an import could not be stored: another node continues it", "error", err)
		return
	}
	s.cfg.Observe(p.method, cause == nil, time.Since(j.began))
	if cause != nil {
		log.Warn("an import has failed", "error", cause)
	} else {
		log.Info("imported an image", "stores", p.stores)
		if p.method == GlanceDirect { // staged data became a location without its access rights
			s.cfg.Operations.Share(ctx, m)
		}
	}
	s.cfg.Operations.DeleteRemoved(ctx, m, removed)
}

// finishImage makes the image active. Staged data may be in a store that was not requested.
func (s *Service) finishImage(m *image.Image, p parameters) error {
	setImporting(m, nil)
	if p.method == CopyImage {
		return nil
	}
	m.Locations = slices.DeleteFunc(slices.Clone(m.Locations), func(l image.Location) bool {
		st := s.cfg.Operations.Stores().Of(l)
		return st != nil && !slices.Contains(p.stores, st.ID)
	})
	if len(m.Locations) == 0 {
		return image.Errorf(image.Conflict, "The image has no data.")
	}
	if m.Status == image.Importing {
		return m.SetStatus(image.Active)
	}
	return nil
}

// revertImage removes all that the import has added. Clients wait until each store is in one of two lists. So if the
// task itself has failed, all stores that still miss the image count as failed.
func (s *Service) revertImage(m *image.Image, p parameters) error {
	if m.Properties[failedProperty] == "" || !p.mustSucceed {
		for _, store := range splitList(m.Properties[importingProperty]) {
			addFailed(m, store)
		}
	}
	setImporting(m, nil)
	switch {
	case p.method == CopyImage:
		others := slices.DeleteFunc(slices.Clone(m.Locations), func(l image.Location) bool {
			st := s.cfg.Operations.Stores().Of(l)
			return st != nil && slices.Contains(p.stores, st.ID)
		})
		if p.mustSucceed && len(others) > 0 {
			m.Locations = others
		}
	case m.Status == image.Importing:
		m.Locations = nil
		return m.SetStatus(image.Queued)
	}
	return nil
}

// userMessage returns the message of a task for an error. Its causes may contain internal details.
func userMessage(err error) string {
	text := "The import has failed because of an internal error. Import the image again, or ask the operator."
	var known *image.Error
	if errors.As(err, &known) && known.Kind != image.Internal {
		text = known.Msg
	}
	return strings.Map(func(r rune) rune {
		if r == 0 || r > 0xFFFF {
			return '?'
		}
		return r
	}, strings.ToValidUTF8(text, "?"))
}
