package importing

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// flakyRegistry does not answer at the first call from each line of code.
type flakyRegistry struct {
	registry.Registry
	answered *sync.Map // by program counter of the caller
}

// fail returns an error at the first call of the caller's caller.
func (r flakyRegistry) fail() error {
	pc, _, _, _ := runtime.Caller(2)
	if _, again := r.answered.LoadOrStore(pc, true); again {
		return nil
	}
	return image.Wrap(image.Unavailable, &registry.DatabaseOutage{Err: errors.New("connection refused")}, "The image registry is not available.")
}

func (r flakyRegistry) Get(ctx context.Context, id string) (image.Image, error) {
	if err := r.fail(); err != nil {
		return image.Image{}, err
	}
	return r.Registry.Get(ctx, id)
}

func (r flakyRegistry) BeginImport(ctx context.Context, id, store, node string) (registry.Upload, error) {
	if err := r.fail(); err != nil {
		return registry.Upload{}, err
	}
	return r.Registry.BeginImport(ctx, id, store, node)
}

func (r flakyRegistry) BeginCopy(ctx context.Context, id, store, node string) (registry.Upload, error) {
	if err := r.fail(); err != nil {
		return registry.Upload{}, err
	}
	return r.Registry.BeginCopy(ctx, id, store, node)
}

func (r flakyRegistry) SaveLocator(ctx context.Context, token string, at secret.Text) error {
	if err := r.fail(); err != nil {
		return err
	}
	return r.Registry.SaveLocator(ctx, token, at)
}

func (r flakyRegistry) CompleteImport(ctx context.Context, token string, a registry.Activation, fn func(*image.Image) error) (image.Image, error) {
	if err := r.fail(); err != nil {
		return image.Image{}, err
	}
	return r.Registry.CompleteImport(ctx, token, a, fn)
}

func (r flakyRegistry) CompleteCopy(ctx context.Context, token, holder string, fn func(*image.Image) error) (image.Image, error) {
	if err := r.fail(); err != nil {
		return image.Image{}, err
	}
	return r.Registry.CompleteCopy(ctx, token, holder, fn)
}

func (r flakyRegistry) EndTask(ctx context.Context, t registry.TaskRun, fn func(*registry.Imports) error) (image.Image, error) {
	if err := r.fail(); err != nil {
		return image.Image{}, err
	}
	return r.Registry.EndTask(ctx, t, fn)
}

func TestImportContinuesAfterOutageOfDatabase(t *testing.T) {
	s := newSite(t)
	s.web.data = data
	reg := flakyRegistry{s.reg, &sync.Map{}}
	n := s.startWith("n1", reg, func(b backends.Store) backends.Store { return b })
	m := n.queue()
	r := Request{Image: m, Method: WebDownload, URI: "http://a/b", AllStores: true, MustSucceed: true, Caller: Caller{ProjectID: "p"}}
	task, err := n.Import(t.Context(), r)
	for image.KindOf(err) == image.Unavailable && err != nil { // the user sends the request again
		task, err = n.Import(t.Context(), r)
	}
	testkit.Must(t, err)
	if task = s.wait(task.ID); task.Status != registry.TaskSuccess {
		t.Errorf("got %#v", task)
	}
	checkImported(t, s.get(m.ID), image.Active, "main", "second", "third")
	failures := 0
	reg.answered.Range(func(any, any) bool { failures++; return true })
	if failures < 8 {
		t.Errorf("only %d calls failed", failures)
	}
	s.reg.ExpireUploadLeases()
	s.checkObjects(n, map[string]int{"main": 1, "second": 1, "third": 1})
}
