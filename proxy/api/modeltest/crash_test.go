package modeltest

import (
	"context"
	"fmt"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// runScenario uploads, reads, changes and deletes images, so that each kind of step occurs.
// Like real clients, it continues after the node has died.
func runScenario(w *system) {
	c := w.options.Chunk
	kept, deleted, deactivated, failed := w.createImage(), w.createImage(), w.createImage(), w.createImage()
	same := randomContent(1, 3*c+17, c, 0b10)
	w.uploadIfQueued(kept, uploadBody{data: same, declaredSize: int64(len(same))})
	w.uploadIfQueued(deleted, uploadBody{data: same, declaredSize: -1})
	w.uploadIfQueued(deactivated, uploadBody{data: nil, declaredSize: 0})
	w.uploadIfQueued(failed, uploadBody{data: randomContent(2, 2*c, c, 0), declaredSize: -1, endsWithError: true})
	w.uploadIfQueued(failed, uploadBody{data: randomContent(3, c, c, 0), declaredSize: c})
	for _, e := range []*imageModel{kept, deleted, deactivated} {
		if e != nil && e.isReadable() {
			w.checkRead(e, 0, int64(len(e.data)), 0, -1)
		}
	}
	if deactivated != nil && deactivated.isReadable() {
		w.toggleStatus(deactivated)
	}
	for _, e := range []*imageModel{deleted, deactivated} {
		if e != nil {
			w.deleteImage(e)
		}
	}
}

// uploadIfQueued uploads only if the image exists and is queued. An earlier fault may have
// prevented that.
func (w *system) uploadIfQueued(e *imageModel, b uploadBody) {
	w.t.Helper()
	if e != nil && e.status == image.Queued {
		w.upload(e, b)
	}
}

// A node dies before or after each step of its uploads and deletes. All acknowledged images
// must survive, and the reaper must remove everything else within some days.
func TestNodeDeathAtAnyStepKeepsAcknowledgedImages(t *testing.T) {
	all := map[string]options{}
	for _, file := range []bool{false, true} {
		o := defaultOptions
		o.File = file
		all[fmt.Sprintf("file %v", file)] = o
	}
	for name, o := range all {
		t.Run(name, func(t *testing.T) {
			w := newTestSystem(t, o)
			runScenario(w)
			steps := w.faults.steps
			w.audit()
			w.close()
			deaths := 0
			for i := range steps {
				for _, after := range []bool{false, true} {
					t.Run(fmt.Sprintf("%d %s after %v", i+1, steps[i], after), func(t *testing.T) {
						w := newTestSystem(t, o)
						defer w.close()
						w.faults.dieAtStep(i+1, after)
						runScenario(w)
						if w.faults.isDead() {
							deaths++
						}
						w.restart(true, uint64(i))
						w.audit()
					})
				}
			}
			t.Logf("%d deaths at %d steps", deaths, len(steps))
			if deaths < 2*len(steps) {
				t.Errorf("%d deaths at %d steps", deaths, len(steps))
			}
		})
	}
}

func newTestSystem(t *testing.T, o options) *system {
	t.Helper()
	return newSystem(t, sqltest.MemoryDir(t), o)
}

// blockingUpload provides a body that blocks after its first half until resume is closed.
type blockingUpload struct {
	halfRead chan struct{} // closed when the first half was read
	resume   chan struct{}
}

func (l blockingUpload) body(data []byte) uploadBody {
	return uploadBody{data: data, declaredSize: -1, actionOffset: int64(len(data) / 2), action: func(context.CancelFunc) { close(l.halfRead); <-l.resume }}
}

func newBlockingUpload() blockingUpload {
	return blockingUpload{make(chan struct{}), make(chan struct{})}
}

// A slow upload continues after its lease has expired and another upload has completed. It
// must not change the other upload's data, and must leave nothing of its own.
func TestUploadWithExpiredLeaseLosesToNewUpload(t *testing.T) {
	for name, reaped := range map[string]bool{"failed and begun again": false, "reaped": true} {
		for _, file := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, file %v", name, file), func(t *testing.T) {
				o := defaultOptions
				o.File = file
				w := newTestSystem(t, o)
				defer w.close()
				e := w.createImage()
				l := newBlockingUpload()
				lost := make(chan error, 1)
				go func() { lost <- w.uploadUnchecked(e, l.body(randomContent(1, 5*w.options.Chunk, w.options.Chunk, 0))) }()
				<-l.halfRead
				w.expireUploadLeases()
				if reaped {
					_, err := w.reaper.RunOnce(t.Context())
					testkit.Must(t, err)
				} else {
					testkit.Must(t, w.registry.AbortUpload(t.Context(), w.faults.uploadTokens()[0], false))
				}
				winner := uploadBody{data: randomContent(2, 3*w.options.Chunk, w.options.Chunk, 0), declaredSize: -1}
				if !w.upload(e, winner) {
					t.Fatal("the second upload is not acknowledged")
				}
				close(l.resume)
				if err := <-lost; err == nil {
					t.Error("both uploads were acknowledged")
				}
				w.audit()
			})
		}
	}
}

// Two uploads fail while their clients are still sending, and a third one succeeds. The
// image has the statuses queued and saving several times, so an old upload can't detect from
// the status that it has failed.
func TestOldUploadCannotCompleteAfterStatusRepeats(t *testing.T) {
	w := newTestSystem(t, defaultOptions)
	defer w.close()
	e := w.createImage()
	first, second := newBlockingUpload(), newBlockingUpload()
	lost := make(chan error, 2)
	go func() {
		lost <- w.uploadUnchecked(e, first.body(randomContent(1, 3*w.options.Chunk, w.options.Chunk, 0)))
	}()
	<-first.halfRead
	testkit.Must(t, w.registry.AbortUpload(t.Context(), w.faults.uploadTokens()[0], false))
	go func() {
		lost <- w.uploadUnchecked(e, second.body(randomContent(2, 3*w.options.Chunk, w.options.Chunk, 0)))
	}()
	<-second.halfRead
	close(first.resume) // the image is saving again, as at the start of this upload
	if err := <-lost; err == nil {
		t.Error("the first was acknowledged")
	}
	testkit.Must(t, w.registry.AbortUpload(t.Context(), w.faults.uploadTokens()[1], false))
	if !w.upload(e, uploadBody{data: randomContent(3, 2*w.options.Chunk, w.options.Chunk, 0), declaredSize: -1}) {
		t.Fatal("the third is not acknowledged")
	}
	close(second.resume)
	if err := <-lost; err == nil {
		t.Error("the second was acknowledged")
	}
	w.audit()
}

// The registry or the store executes a call, but the node does not receive the response. In
// some cases the next call fails too.
func TestUploadWithLostRegistryResponse(t *testing.T) {
	for name, c := range map[string]struct {
		faults []string
		want   image.Status // status of the image after the upload
	}{
		"at begin":      {[]string{"begin lost"}, image.Saving},
		"at note":       {[]string{"note lost"}, image.Queued},
		"at activation": {[]string{"activate lost"}, image.Active},
		"at activation, then registry unavailable": {[]string{"activate lost", "query"}, image.Active},
		"activation fails":                         {[]string{"activate"}, image.Saving},
		"at commit":                                {[]string{"commit lost"}, image.Queued},
		"at commit, then registry unavailable":     {[]string{"commit lost", "fail"}, image.Saving},
		"at commit, and at failure":                {[]string{"commit lost", "fail lost"}, image.Queued},
		"at commit, and at the reap":               {[]string{"commit lost", "reap"}, image.Queued},
		"at commit, and delete fails":              {[]string{"commit lost", "delete"}, image.Queued},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTestSystem(t, defaultOptions)
			defer w.close()
			e := w.createImage()
			data := randomContent(1, 3*w.options.Chunk, w.options.Chunk, 0)
			upload := uploadBody{data: data, declaredSize: -1}
			for _, f := range c.faults {
				if f == "query" { // fails after the upload has begun, not before
					upload.action = func(context.CancelFunc) { w.faults.arm(f, 1) }
				} else {
					w.faults.arm(f, 1)
				}
			}
			w.upload(e, upload)
			if n := w.faults.triggeredCount(); n != len(c.faults) {
				t.Fatalf("%d of %d faults fired", n, len(c.faults))
			}
			m, err := w.registry.Get(t.Context(), e.id)
			if err != nil || m.Status != c.want {
				t.Errorf("the image is %s: %v", m.Status, err)
			}
			w.audit()
			if e.status == image.Queued && !w.upload(e, uploadBody{data: data, declaredSize: -1}) {
				t.Error("another upload fails")
			}
			w.audit()
		})
	}
}

// A client deletes the image before or after each step of its upload.
func TestDeleteAtAnyUploadStep(t *testing.T) {
	w := newTestSystem(t, defaultOptions)
	e := w.createImage()
	w.faults.dieAtStep(0, false) // resets the list of steps
	data := randomContent(1, 3*w.options.Chunk, w.options.Chunk, 0)
	w.upload(e, uploadBody{data: data, declaredSize: -1})
	steps := w.faults.steps
	w.close()
	fired := 0
	for i := range steps {
		for _, after := range []bool{false, true} {
			w := newTestSystem(t, defaultOptions)
			e := w.createImage()
			w.faults.runAtStep(i+1, after, func() { fired++; w.deleteImage(e) })
			err := w.uploadUnchecked(e, uploadBody{data: data, declaredSize: -1})
			if last := i == len(steps)-1 && after; (err == nil) != last {
				t.Errorf("step %d, %s, after %v: %v", i, steps[i], after, err)
			}
			w.audit()
			w.close()
		}
	}
	t.Logf("%d deletes at %d steps", fired, len(steps))
	if fired != 2*len(steps) {
		t.Errorf("%d deletes at %d steps", fired, len(steps))
	}
}
