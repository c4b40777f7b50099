package importing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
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
	token  secret.Text // of the user; "" if another node has started the task
	uri    string      // of WebDownload, with its credentials
	held   bool        // the job has a place in Service.held
	began  time.Time
	copied atomic.Int64 // bytes
	waits  atomic.Bool  // for a slot

	imageName *string // for the history
	hasSlot   bool
	triedDisk bool     // the image can't become a raw disk
	sizes     sync.Map // the bytes for each store that the task has written itself
}

// written returns the bytes for a store that the task has written itself.
func (j *job) written(store string) int64 {
	v, _ := j.sizes.Load(store)
	n, _ := v.(int64)
	return n
}

// isLight reports whether a task may only have to look at its jobs. It then takes a slot when it needs one.
func isLight(t registry.TaskRun) bool { return t.Resumed || parametersOf(t.Task).method == CopyImage }

func (s *Service) slotsOf(j *job) *pause.Slots {
	if j.parameters().method == CopyImage {
		return s.copySlots
	}
	return s.slots
}

// takeSlot waits until the job has a slot.
func (s *Service) takeSlot(ctx context.Context, j *job) error {
	j.waits.Store(!j.hasSlot)
	defer j.waits.Store(false)
	j.hasSlot = j.hasSlot || s.slotsOf(j).Wait(ctx, j.Owner, 0)
	return context.Cause(ctx)
}

func (s *Service) releaseSlot(j *job) {
	if j.hasSlot {
		j.hasSlot = false
		s.slotsOf(j).Release(j.Owner)
		s.wake()
	}
}

// parameters are the description of an import in the input of its task.
type parameters struct {
	method      Method
	uri         string
	checkedName string
	remote      RemoteImage
	stores      []string
	mustSucceed bool
}

func (j *job) parameters() parameters {
	p := parametersOf(j.Task)
	p.uri = cmp.Or(j.uri, p.uri)
	return p
}

// parametersOf reads the input, which may come from the registry.
func parametersOf(t registry.Task) (p parameters) {
	req, _ := t.Input["import_req"].(map[string]any)
	method, _ := req["method"].(map[string]any)
	text := func(name string) string { v, _ := method[name].(string); return v }
	p.method, p.uri, p.checkedName = Method(text("name")), text("uri"), text(image.CheckFileField)
	p.remote = RemoteImage{Region: text("glance_region"), ImageID: text("glance_image_id"), Interface: text("glance_service_interface")}
	p.mustSucceed = req["all_stores_must_succeed"] != false
	switch stores := t.Input["backend"].(type) {
	case []string:
		p.stores = slices.Clone(stores)
	case []any:
		for _, v := range stores {
			if id, ok := v.(string); ok {
				p.stores = append(p.stores, id)
			}
		}
	}
	return p
}

var (
	errNoToken = image.Errorf(image.Unavailable, "The node that ran the import has stopped, or has lost its connection "+
		"to the database. The import needs your token or password, and no other node has it. Import the image again.")
	errAttempts = image.Errorf(image.Unavailable, "The import was interrupted %d times. Import the image again.", maxAttempts)
	errDeleted  = image.Errorf(image.Gone, "The image was deleted during the import.")

	errTakenOver = image.Errorf(image.Gone, "Another service has taken over the image.")
	errLeaseLost = image.Errorf(image.Gone, "Another node runs the task.")
	// errUploadOver makes a task begin again. The registry ends an upload that it has not heard of for a minute.
	errUploadOver = errors.New("the registry has ended the upload")
)

// runJob runs a job and ends its task. It renews the lease until then.
func (s *Service) runJob(parent context.Context, j *job) {
	lease := registry.TaskLease{Task: j.ID, Lease: j.Lease}
	s.leases.Store(lease, nil)
	defer s.leases.Delete(lease)
	//mutate:replace TestRunWithoutLeaseLeavesImportToItsSuccessor lease)) => registry.TaskLease{}))
	ctx, cancel := context.WithCancelCause(registry.WithTaskLease(parent, lease))
	defer cancel(nil)
	stop := s.renew(ctx, j, cancel)
	message := j.Message
	if !isLight(j.TaskRun) {
		_ = s.takeSlot(ctx, j) // the cause is checked below
		message = strings.TrimPrefix(message, waitingMessage)
	}
	_ = s.renewOnce(ctx, j, message, cancel)
	err := context.Cause(ctx)
	if err == nil {
		err = s.executeForHistory(ctx, j, cancel)
	}
	cause := context.Cause(ctx)
	stop()
	s.releaseSlot(j)
	log := s.cfg.Log.With("image", j.ImageID, "task", j.ID, "method", string(j.parameters().method))
	switch {
	case errors.Is(err, errParked):
	case errors.Is(cause, errDeleted):
		s.end(parent, j, cause)
	case image.KindOf(cause) == image.Gone, errors.Is(err, errLeaseLost):
		log.Warn("an import has ended on this node, because another node runs it")
	case err != nil && parent.Err() != nil:
		s.giveUp(parent, j)
	default:
		s.end(parent, j, err)
	}
}

// outlast repeats execute after outages of the database, and after uploads that have expired in such an outage.
// It asks for the lease first, because each try can begin a download.
func (s *Service) outlast(ctx context.Context, j *job, cancel context.CancelCauseFunc) error {
	isFirst := true
	try := func() error {
		if !isFirst {
			if err := s.renewOnce(ctx, j, progressMessage(j.copied.Load()), cancel); err != nil {
				return err
			}
		}
		isFirst = false
		return s.execute(ctx, j)
	}
	for range maxAttempts {
		if err := registry.OutlastOutage(ctx, try); !errors.Is(err, errUploadOver) {
			return err
		}
	}
	return errAttempts
}

// checkLease returns errLeaseLost unless this run still has its task.
func (j *job) checkLease(x *registry.Imports) error {
	//mutate:replace TestTaskPlansOnlyWithLeaseAndLock t.Lease != j.Lease => false
	if t := x.Task(j.ID); t == nil || t.Lease != j.Lease {
		return errLeaseLost
	}
	return nil
}

// progressInterval is the time after which the message of a task shows new progress.
const progressInterval = 2 * time.Second

// waitingMessage is the message of a task without a slot.
const waitingMessage = "Waiting for other imports to end"

// progressMessage returns the text in which clients of Glance find the progress.
func progressMessage(bytes int64) string { return fmt.Sprintf("Copied %d MiB", bytes>>20) }

// renew renews the lease and stores the progress until stop is called.
func (s *Service) renew(ctx context.Context, j *job, cancel context.CancelCauseFunc) (stop func()) {
	renewed, stored := time.Now(), ""
	return pause.Every(ctx, min(s.cfg.LeaseRenew, progressInterval), func(ctx context.Context) {
		message := progressMessage(j.copied.Load())
		if j.waits.Load() {
			message = waitingMessage
		}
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

// userMessage returns the message of a task for an error. Its causes may contain internal details.
func userMessage(err error) string {
	text := "The import has failed because of an internal error. Import the image again, or ask the operator."
	if known, ok := errors.AsType[*image.Error](err); ok && known.Kind != image.Internal {
		text = known.Msg
	}
	if errors.Is(err, backends.ErrNotWritable) {
		text += " The store is read-only."
	}
	return strings.Map(func(r rune) rune {
		if r == 0 || r > 0xFFFF {
			return '?'
		}
		return r
	}, strings.ToValidUTF8(text, "?"))
}
