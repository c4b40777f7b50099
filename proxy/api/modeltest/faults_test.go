package modeltest

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"glimpse/backends"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

var (
	errUnavailable = image.Errorf(image.Unavailable, "injected fault of the registry")
	errNodeDead    = image.Errorf(image.Unavailable, "the node is dead")
	errStoreFault  = errors.New("injected fault of the store")
)

// faults injects failures into calls to the registry and to the image store. Each call has
// a name. A call that changes data is a step.
type faults struct {
	mu         sync.Mutex
	armed      map[string]int // number of calls that will fail: "NAME" fails before the call, "NAME lost" after it
	triggered  map[string]int
	steps      []string // names of all steps since the last reset
	tokens     []string // tokens of all uploads
	actionStep int      // number of the step at which action runs, from 1; 0: never
	afterStep  bool     // true: action runs after the step; false: before it
	action     func()   // nil: the node dies
	dead       bool
}

func newFaults() *faults { return &faults{armed: map[string]int{}, triggered: map[string]int{}} }

func (f *faults) arm(name string, calls int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.armed[name] = calls
}

// clearAll removes all faults. The next node is alive.
func (f *faults) clearAll() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.armed)
	f.actionStep, f.dead = 0, false
}

// dieAtStep lets the node die at a step. It resets the list of steps.
func (f *faults) dieAtStep(step int, after bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.steps, f.actionStep, f.afterStep, f.action = nil, step, after, nil
}

// runAtStep runs an action at a step. It resets the list of steps.
func (f *faults) runAtStep(step int, after bool, action func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.steps, f.actionStep, f.afterStep, f.action = nil, step, after, action
}

func (f *faults) isDead() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.dead
}

// triggeredCount returns the number of calls that have failed.
func (f *faults) triggeredCount() (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, k := range f.triggered {
		n += k
	}
	return n
}

// damagedReads returns the number of reads with damaged data.
func (f *faults) damagedReads() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.triggered["read damaged"]
}

// wasArmed reports whether a fault is or was armed.
func (f *faults) wasArmed(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.armed[name] > 0 || f.triggered[name] > 0
}

// anyArmed reports whether any fault is armed.
func (f *faults) anyArmed() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.armed) > 0
}

func (f *faults) addUpload(token string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tokens = append(f.tokens, token)
}

// forgetUploads removes tokens from the list of uploads.
func (f *faults) forgetUploads(which func(string) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tokens = slices.DeleteFunc(f.tokens, which)
}

func (f *faults) uploadTokens() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.tokens)
}

// trigger reports whether the next call with this name must fail.
func (f *faults) trigger(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.armed[name] == 0 {
		return false
	}
	f.armed[name]--
	if f.armed[name] == 0 {
		delete(f.armed, name)
	}
	f.triggered[name]++
	return true
}

// runQuery runs a call that changes nothing.
func (f *faults) runQuery(name string, fault error, fn func() error) error {
	if f.isDead() {
		return errNodeDead
	}
	if f.trigger(name) {
		return fault
	}
	return fn()
}

// runStep runs a call that changes data. The call may fail before it, or succeed and lose
// its response.
func (f *faults) runStep(name string, fault error, fn func() error) error {
	before, after, err := f.startStep(name)
	if err != nil {
		return err
	}
	before()
	if f.isDead() {
		return errNodeDead
	}
	if f.trigger(name) {
		return fault
	}
	err = fn()
	after()
	if f.isDead() {
		return errNodeDead
	}
	if err == nil && f.trigger(name+" lost") {
		return fault
	}
	return err
}

// startStep adds a step to the list and returns the functions to run before and after it.
func (f *faults) startStep(name string) (before, after func(), err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dead {
		return nil, nil, errNodeDead
	}
	f.steps = append(f.steps, name)
	nothing := func() {}
	if len(f.steps) != f.actionStep {
		return nothing, nothing, nil
	}
	action := f.action
	if action == nil {
		action = f.die
	}
	if f.afterStep {
		return nothing, action, nil
	}
	return action, nothing, nil
}

func (f *faults) die() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dead = true
}

// faultyRegistry is a registry with an unreliable connection.
type faultyRegistry struct {
	registry.Registry
	faults *faults
}

func (l faultyRegistry) Get(ctx context.Context, id string) (m image.Image, err error) {
	err = l.faults.runQuery("query", errUnavailable, func() (err error) { m, err = l.Registry.Get(ctx, id); return err })
	return m, err
}

func (l faultyRegistry) Create(ctx context.Context, in image.Image) (m image.Image, err error) {
	err = l.faults.runStep("create record", errUnavailable, func() (err error) { m, err = l.Registry.Create(ctx, in); return err })
	return m, err
}

func (l faultyRegistry) Update(ctx context.Context, id string, fn func(*image.Image) error) (m image.Image, err error) {
	err = l.faults.runStep("update record", errUnavailable, func() (err error) { m, err = l.Registry.Update(ctx, id, fn); return err })
	return m, err
}

func (l faultyRegistry) BeginUpload(ctx context.Context, imageID, store, node string) (up registry.Upload, err error) {
	err = l.faults.runStep("begin", errUnavailable, func() (err error) {
		if up, err = l.Registry.BeginUpload(ctx, imageID, store, node); err == nil {
			l.faults.addUpload(up.Token)
		}
		return err
	})
	return up, err
}

func (l faultyRegistry) BeginConversion(ctx context.Context, original registry.Upload) (up registry.Upload, err error) {
	err = l.faults.runStep("begin conversion", errUnavailable, func() (err error) {
		if up, err = l.Registry.BeginConversion(ctx, original); err == nil {
			l.faults.addUpload(up.Token)
		}
		return err
	})
	return up, err
}

func (l faultyRegistry) BeginCopy(ctx context.Context, imageID, store, node string) (up registry.Upload, err error) {
	err = l.faults.runStep("begin copy", errUnavailable, func() (err error) {
		if up, err = l.Registry.BeginCopy(ctx, imageID, store, node); err == nil {
			l.faults.addUpload(up.Token)
		}
		return err
	})
	return up, err
}

func (l faultyRegistry) ReplaceData(ctx context.Context, copies []registry.ConvertedCopy) (m image.Image, err error) {
	err = l.faults.runStep("replace data", errUnavailable, func() (err error) { m, err = l.Registry.ReplaceData(ctx, copies); return err })
	return m, err
}

func (l faultyRegistry) SaveLocator(ctx context.Context, token string, at secret.Text) error {
	return l.faults.runStep("note", errUnavailable, func() error { return l.Registry.SaveLocator(ctx, token, at) })
}

func (l faultyRegistry) CompleteUpload(ctx context.Context, token string, a registry.Activation) (m image.Image, err error) {
	err = l.faults.runStep("activate", errUnavailable, func() (err error) { m, err = l.Registry.CompleteUpload(ctx, token, a); return err })
	return m, err
}

func (l faultyRegistry) AbortUpload(ctx context.Context, token string, clean bool) error {
	return l.faults.runStep("fail", errUnavailable, func() error { return l.Registry.AbortUpload(ctx, token, clean) })
}

func (l faultyRegistry) ReapUpload(ctx context.Context, token string) (may registry.Disposal, err error) {
	err = l.faults.runStep("reap", errUnavailable, func() (err error) { may, err = l.Registry.ReapUpload(ctx, token); return err })
	return may, err
}

func (l faultyRegistry) IsReferenced(ctx context.Context, at image.Location) (ok bool, err error) {
	err = l.faults.runQuery("query", errUnavailable, func() (err error) { ok, err = l.Registry.IsReferenced(ctx, at); return err })
	return ok, err
}

func (l faultyRegistry) VerifiedContent(ctx context.Context, id int64) (c registry.VerifiedContent, ok bool, err error) {
	err = l.faults.runQuery("query", errUnavailable, func() (err error) { c, ok, err = l.Registry.VerifiedContent(ctx, id); return err })
	return c, ok, err
}

func (l faultyRegistry) SaveContent(ctx context.Context, c registry.VerifiedContent, segments [][]byte) error {
	return l.faults.runStep("put content", errUnavailable, func() error { return l.Registry.SaveContent(ctx, c, segments) })
}

func (l faultyRegistry) LoadPin(ctx context.Context, id int64) (p registry.Pin, ok bool, err error) {
	err = l.faults.runQuery("query", errUnavailable, func() (err error) { p, ok, err = l.Registry.LoadPin(ctx, id); return err })
	return p, ok, err
}

func (l faultyRegistry) SavePin(ctx context.Context, in registry.Pin) (p registry.Pin, err error) {
	err = l.faults.runStep("pin", errUnavailable, func() (err error) { p, err = l.Registry.SavePin(ctx, in); return err })
	return p, err
}

func (l faultyRegistry) ManifestSegment(ctx context.Context, key string, seg int) (b []byte, ok bool, err error) {
	err = l.faults.runQuery("query", errUnavailable, func() (err error) { b, ok, err = l.Registry.ManifestSegment(ctx, key, seg); return err })
	return b, ok, err
}

// faultyStore is an image store with injected failures.
type faultyStore struct {
	backends.Store
	faults      *faults
	isUndamaged func(backends.Locator) bool // true: the object has no hash, so damaged data could not be detected
}

func (s faultyStore) Stat(ctx context.Context, at backends.Locator) (i backends.Info, err error) {
	err = s.faults.runQuery("stat", errStoreFault, func() (err error) { i, err = s.Store.Stat(ctx, at); return err })
	return i, err
}

func (s faultyStore) Open(ctx context.Context, at backends.Locator, validator string, off, n int64) (r io.ReadCloser, err error) {
	if backends.IsProbe(ctx) { // background reads would take the faults of a seed by chance
		return s.Store.Open(ctx, at, validator, off, n)
	}
	err = s.faults.runQuery("open", errStoreFault, func() (err error) { r, err = s.Store.Open(ctx, at, validator, off, n); return err })
	if err != nil {
		return nil, err
	}
	return &faultyReader{r, s.faults, !s.isUndamaged(at)}, nil
}

func (s faultyStore) Create(ctx context.Context, key string, size int64) (w backends.Writer, err error) {
	err = s.faults.runStep("create", errStoreFault, func() (err error) { w, err = s.Store.Create(ctx, key, size); return err })
	if err != nil {
		return nil, err
	}
	return faultyWriter{w, s.faults}, nil
}

func (s faultyStore) Delete(ctx context.Context, at backends.Locator) error {
	return s.faults.runStep("delete", errStoreFault, func() error { return s.Store.Delete(ctx, at) })
}

type faultyReader struct {
	io.ReadCloser
	faults *faults
	damage bool
}

func (r *faultyReader) Read(p []byte) (int, error) {
	switch {
	case r.faults.isDead():
		return 0, errNodeDead
	case r.faults.trigger("read"):
		return 0, errStoreFault
	case r.faults.trigger("read short"):
		n, _ := r.ReadCloser.Read(p[:len(p)/2])
		return n, io.ErrUnexpectedEOF
	}
	n, err := r.ReadCloser.Read(p)
	if n > 0 && r.damage && r.faults.trigger("read damaged") {
		p[n/2] ^= 1
	}
	return n, err
}

type faultyWriter struct {
	backends.Writer
	faults *faults
}

func (w faultyWriter) Write(p []byte) (n int, err error) {
	err = w.faults.runStep("write", errStoreFault, func() (err error) { n, err = w.Writer.Write(p); return err })
	return n, err
}

func (w faultyWriter) Commit(ctx context.Context) (at backends.Locator, err error) {
	err = w.faults.runStep("commit", errStoreFault, func() (err error) { at, err = w.Writer.Commit(ctx); return err })
	return at, err
}

// Cancel does nothing after the node has died.
func (w faultyWriter) Cancel() error {
	return w.faults.runStep("cancel", errStoreFault, w.Writer.Cancel)
}
