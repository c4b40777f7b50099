package importing

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"uuid"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

var data = strings.Repeat("data", 50_000)

func storeIDs(m image.Image) (ids []string) {
	for _, l := range m.Locations {
		ids = append(ids, l.Metadata["store"])
	}
	slices.Sort(ids)
	return ids
}

func checkImported(t *testing.T, m image.Image, status image.Status, stores ...string) {
	t.Helper()
	if m.Status != status || !slices.Equal(storeIDs(m), stores) {
		t.Errorf("the image is %s in %v, want %s in %v", m.Status, storeIDs(m), status, stores)
	}
	if _, locked := m.Properties[lockProperty]; locked || m.Properties[importingProperty] != "" {
		t.Errorf("properties %v", m.Properties)
	}
	if _, is := m.Properties[registry.StageHostProperty]; is {
		t.Errorf("properties %v", m.Properties)
	}
}

// No data moves: the object of the staging becomes the object of the image, from any node.
func TestStagedImageIsActiveAtOnce(t *testing.T) {
	s := newSite(t)
	n1, n2 := s.start("n1"), s.start("n2")
	m := n1.stage(data)
	if m.Status != image.Uploading || *m.Size != int64(len(data)) || len(m.Locations) != 0 || m.Properties[registry.StageHostProperty] != "http://n1" {
		t.Errorf("staged as %#v", m)
	}
	task := n2.start(Request{Image: m, Method: GlanceDirect, MustSucceed: true})
	if task.Status != registry.TaskSuccess || task.Result["image_id"] != m.ID || task.Owner != "p" {
		t.Errorf("got %#v", task)
	}
	m = s.get(m.ID)
	checkImported(t, m, image.Active, "main")
	if m.Checksum == nil || m.VirtualSize == nil || *m.VirtualSize != int64(len(data)) {
		t.Errorf("got %#v", m)
	}
	s.checkObjects(n2, map[string]int{"main": 1})
}

func TestStagedImageIsCopiedToAllStores(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	for _, mustSucceed := range []bool{true, false} {
		m := n.stage(data)
		task := s.wait(n.start(Request{Image: m, Method: GlanceDirect, AllStores: true, MustSucceed: mustSucceed}).ID)
		if task.Status != registry.TaskSuccess || task.ExpiresAt == nil {
			t.Errorf("got %#v", task)
		}
		checkImported(t, s.get(m.ID), image.Active, "main", "second", "third")
	}
	s.checkObjects(n, map[string]int{"main": 2, "second": 2, "third": 2})
}

// waitingStore begins an object only when all stores have been asked for one.
type waitingStore struct {
	backends.Store
	asked *sync.WaitGroup
}

func (s waitingStore) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	s.asked.Done()
	s.asked.Wait()
	return s.Store.Create(ctx, key, size)
}

func TestStoresGetCopiesAtTheSameTime(t *testing.T) {
	s := newSite(t)
	m := s.start("n1").stage(data)
	var asked sync.WaitGroup
	asked.Add(2)
	n := s.startWith("n2", s.reg, func(b backends.Store) backends.Store { return waitingStore{b, &asked} })
	s.wait(n.start(Request{Image: m, Method: GlanceDirect, Stores: []string{"main", "second", "third"}, MustSucceed: true}).ID)
	checkImported(t, s.get(m.ID), image.Active, "main", "second", "third")
}

// tenantStore notes the objects whose readers were set.
type tenantStore struct {
	backends.Store
	shared *sync.Map // by URL
}

func (s tenantStore) CreateAsUser(ctx context.Context, _ secret.Text, key string, size int64) (backends.Writer, error) {
	return s.Create(ctx, key, size)
}

func (s tenantStore) SetReaders(_ context.Context, at backends.Locator, _ bool, _ []string) error {
	s.shared.Store(at.Reveal(), true)
	return nil
}

// Stores with an account for each user get the access rights of the image.
func TestImportedDataIsShared(t *testing.T) {
	s := newSite(t)
	var shared sync.Map
	n := s.startWith("n1", s.reg, func(b backends.Store) backends.Store { return tenantStore{b, &shared} })
	m := n.stage(data)
	for _, r := range []Request{{Image: m, Method: GlanceDirect}, {Image: m, Method: CopyImage, AllStores: true}} {
		r.MustSucceed = true
		s.wait(n.start(r).ID)
		for _, l := range s.get(m.ID).Locations {
			if _, ok := shared.Load(l.URL.Reveal()); !ok {
				t.Errorf("%s: the copy in %s is not shared", r.Method, l.Metadata["store"])
			}
		}
	}
}

// The staged object is in the default store. It is removed if that store was not requested.
func TestStagedImageMovesToRequestedStore(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	m := n.stage(data)
	s.wait(n.start(Request{Image: m, Method: GlanceDirect, Stores: []string{"third"}, MustSucceed: true}).ID)
	checkImported(t, s.get(m.ID), image.Active, "third")
	s.checkObjects(n, map[string]int{"third": 1})
}

func TestImportFailsIfOneStoreFails(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	s.web.data = data
	s.stores["third"].broken.Store(true)
	staged, queued := n.stage(data), n.queue()
	for _, r := range []Request{{Image: staged, Method: GlanceDirect}, {Image: queued, Method: WebDownload, URI: "http://a/b"}} {
		r.AllStores, r.MustSucceed = true, true
		task := s.wait(n.start(r).ID)
		if task.Status != registry.TaskFailure || task.Message != "The store is full." {
			t.Errorf("%s: got %#v", r.Method, task)
		}
		m := s.get(r.Image.ID)
		checkImported(t, m, image.Queued)
		if m.Properties[failedProperty] != "third" || m.Size != nil {
			t.Errorf("%s: got %#v", r.Method, m)
		}
	}
	s.checkObjects(n, nil)
}

func TestImportContinuesWithoutFailedStore(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	s.web.data = data
	s.stores["main"].broken.Store(true)
	m := n.queue()
	task := s.wait(n.start(Request{Image: m, Method: WebDownload, URI: "http://a/b", AllStores: true}).ID)
	if task.Status != registry.TaskSuccess {
		t.Errorf("got %#v", task)
	}
	m = s.get(m.ID)
	checkImported(t, m, image.Active, "second", "third")
	if m.Properties[failedProperty] != "main" {
		t.Errorf("got %v", m.Properties)
	}
	s.checkObjects(n, map[string]int{"second": 1, "third": 1})

	for _, store := range s.stores {
		store.broken.Store(true)
	}
	m = n.queue()
	task = s.wait(n.start(Request{Image: m, Method: WebDownload, URI: "http://a/b", AllStores: true}).ID)
	if task.Status != registry.TaskFailure {
		t.Errorf("without any store: got %#v", task)
	}
	checkImported(t, s.get(m.ID), image.Queued)
}

func TestFailedDownloadQueuesImageAgain(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	m := n.queue()
	task := s.wait(n.start(Request{Image: m, Method: WebDownload, URI: "http://a/missing", AllStores: true}).ID)
	if task.Status != registry.TaskFailure || task.Message != "The server has no such file." || s.web.opened.Load() != 1 {
		t.Errorf("got %#v after %d downloads", task, s.web.opened.Load())
	}
	checkImported(t, s.get(m.ID), image.Queued)
	s.checkObjects(n, nil)
}

func TestCopyImage(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	m := n.stage(data)
	n.start(Request{Image: m, Method: GlanceDirect, MustSucceed: true})
	m = s.get(m.ID)
	s.stores["third"].broken.Store(true)
	task := s.wait(n.start(Request{Image: m, Method: CopyImage, AllStores: true, MustSucceed: true}).ID)
	if task.Status != registry.TaskFailure {
		t.Errorf("got %#v", task)
	}
	checkImported(t, s.get(m.ID), image.Active, "main")
	s.checkObjects(n, map[string]int{"main": 1})

	s.stores["third"].broken.Store(false)
	s.wait(n.start(Request{Image: m, Method: CopyImage, AllStores: true, MustSucceed: true}).ID)
	checkImported(t, s.get(m.ID), image.Active, "main", "second", "third")
	if task, err := n.Import(t.Context(), Request{Image: m, Method: CopyImage, AllStores: true}); err != nil || task.ID != "" {
		t.Errorf("nothing to copy: %#v, %v", task, err)
	}
	s.checkObjects(n, map[string]int{"main": 1, "second": 1, "third": 1})
}

// A copy that is written while another one converts the image would have the former data.
func TestImageIsConvertedBeforeItIsCopied(t *testing.T) {
	s := newSite(t)
	s.raw = "third"
	n := s.start("n1")
	file := make([]byte, 1024) // a disk of 32 KiB without data
	copy(file, "QFI\xfb")
	for at, v := range map[int]byte{7: 3, 23: 9, 30: 0x80, 39: 1, 46: 2, 103: 104} {
		file[at] = v
	}
	qcow2 := "qcow2"
	m, err := n.Stage(t.Context(), operations.Upload{
		Image: origintest.Queue(t, s.reg, func(m *image.Image) { m.DiskFormat = &qcow2 }), Body: bytes.NewReader(file), Announced: int64(len(file)),
	})
	testkit.Must(t, err)
	s.wait(n.start(Request{Image: m, Method: GlanceDirect, MustSucceed: true}).ID)
	s.wait(n.start(Request{Image: m, Method: CopyImage, AllStores: true, MustSucceed: true}).ID)
	if m = s.get(m.ID); *m.DiskFormat != "raw" || *m.Size != 32<<10 || len(m.Locations) != 3 {
		t.Errorf("got %+v", m)
	}
	if n := s.stores["second"].Len(); n != 1 {
		t.Errorf("the second store has %d objects", n)
	}
}

// The first node stops during the download. The second one repeats the download.
func TestAnotherNodeContinuesImport(t *testing.T) {
	s := newSite(t)
	n1 := s.start("n1")
	s.web.data, s.web.blocked, s.web.reached = data, make(chan struct{}), make(chan struct{}, 9)
	m := n1.queue()
	id := n1.start(Request{Image: m, Method: WebDownload, URI: "http://a/b", AllStores: true, MustSucceed: true}).ID
	<-s.web.reached
	n1.stop()
	if got := s.get(m.ID); got.Status != image.Importing || got.Properties[lockProperty] != id {
		t.Errorf("the released image is %#v", got)
	}
	close(s.web.blocked)
	n2 := s.start("n2")
	if task := s.wait(id); task.Status != registry.TaskSuccess {
		t.Errorf("got %#v", task)
	}
	checkImported(t, s.get(m.ID), image.Active, "main", "second", "third")
	s.checkObjects(n2, map[string]int{"main": 1, "second": 1, "third": 1})
}

// Tokens are never stored, so no other node can continue the import.
func TestImportWithTokenFailsWhenNodeStops(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	s.web.data, s.web.blocked, s.web.reached = data, make(chan struct{}), make(chan struct{}, 9)
	m := n.queue()
	r := Request{Image: m, Method: GlanceDownload, Remote: RemoteImage{Region: "two", ImageID: uuid.New().String()}, MustSucceed: true, Caller: Caller{Token: "secret-token"}}
	id := n.start(r).ID
	<-s.web.reached
	n.stop()
	task := s.wait(id)
	if task.Status != registry.TaskFailure || !strings.Contains(task.Message, "token") {
		t.Errorf("got %#v", task)
	}
	m = s.get(m.ID)
	checkImported(t, m, image.Queued)
	if m.Properties[failedProperty] != "main" { // clients wait for this
		t.Errorf("got %v", m.Properties)
	}
	s.checkObjects(n, nil)
}

// The node can't store the end of the import. All data is there, so nothing needs the token.
func TestCompleteImportNeedsNoToken(t *testing.T) {
	s := newSite(t)
	s.web.data = data
	n := s.startWith("n1", brokenEnd{s.reg}, func(b backends.Store) backends.Store { return b })
	m := n.queue()
	id := n.start(Request{Image: m, Method: WebDownload, URI: "http://user:password@a/b", MustSucceed: true}).ID
	testkit.WaitUntil(t, "no task runs", func() bool { return n.Running() == 0 })
	n.stop()
	s.reg.ExpireUploadLeases()
	s.start("n2")
	if task := s.wait(id); task.Status != registry.TaskSuccess {
		t.Errorf("got %#v", task)
	}
	checkImported(t, s.get(m.ID), image.Active, "main")
}

// The database stores the task, but its answer is lost.
func TestImportSurvivesLostAnswer(t *testing.T) {
	s := newSite(t)
	s.web.data = data
	n := s.startWith("n1", forgetfulStart{s.reg}, func(b backends.Store) backends.Store { return b })
	staged, queued := n.stage(data), n.queue()
	for _, r := range []Request{{Image: staged, Method: GlanceDirect}, {Image: queued, Method: WebDownload, URI: "http://user:password@a/b"}} {
		r.MustSucceed = true
		s.wait(n.start(r).ID)
		checkImported(t, s.get(r.Image.ID), image.Active, "main")
	}
}

// forgetfulStart is a registry that loses the answers of StartTask.
type forgetfulStart struct{ registry.Registry }

func (r forgetfulStart) StartTask(ctx context.Context, run registry.TaskRun, hold bool, fn func(*image.Image, registry.StagedUpload) error) (registry.TaskRun, image.Image, error) {
	run, m, err := r.Registry.StartTask(ctx, run, hold, fn)
	return run, m, cmp.Or[error](err, errCrashed)
}

// brokenEnd is a registry that is away at the end of each task.
type brokenEnd struct{ registry.Registry }

func (brokenEnd) EndTask(context.Context, registry.TaskRun, func(*registry.Imports) error) (image.Image, error) {
	return image.Image{}, errCrashed
}

// A failed renewal is repeated soon, because another node claims the task when the lease ends.
func TestFailedRenewalIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var r brokenRenewal
		stop := New(Config{Registry: &r}).renew(ctx, &job{}, func(error) {})
		<-ctx.Done()
		stop()
		if len(r.at) < 2 || r.at[1].Sub(r.at[0]) > 5*time.Second {
			t.Errorf("renewed at %v", r.at)
		}
	})
}

// brokenRenewal is a registry in which the first renewal fails.
type brokenRenewal struct {
	registry.Registry
	at []time.Time
}

func (r *brokenRenewal) RenewTask(context.Context, registry.TaskRun, string) error {
	if r.at = append(r.at, time.Now()); len(r.at) == 1 {
		return errCrashed
	}
	return nil
}

func TestImageFromAnotherRegionGetsProperties(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	s.web.data = data
	m := n.queue()
	task := s.wait(n.start(Request{Image: m, Method: GlanceDownload, Remote: RemoteImage{Region: "two", ImageID: uuid.New().String()}, MustSucceed: true, Caller: Caller{Token: "t"}}).ID)
	m = s.get(m.ID)
	checkImported(t, m, image.Active, "main")
	if m.Properties["hw_disk_bus"] != "scsi" || task.Status != registry.TaskSuccess {
		t.Errorf("got %#v, %#v", m, task)
	}
}

func TestDeletionDuringImportLeavesNoData(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	staged := n.stage(data)
	testkit.Must(t, n.cfg.Deleter.Delete(t.Context(), staged))
	if s.stores["main"].Len() != 0 {
		t.Error("the staged data of a deleted image is left")
	}
	s.web.data, s.web.blocked, s.web.reached = data, make(chan struct{}), make(chan struct{}, 9)
	m := n.queue()
	id := n.start(Request{Image: m, Method: WebDownload, URI: "http://a/b", MustSucceed: true}).ID
	<-s.web.reached
	testkit.Must(t, n.cfg.Deleter.Delete(t.Context(), m))
	close(s.web.blocked)
	if task := s.wait(id); task.Status != registry.TaskFailure {
		t.Errorf("got %#v", task)
	}
	s.checkObjects(n, nil)
}

// A plugin reads the whole data before the upload begins.
func TestDeletionInterruptsPlugins(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	s.plugins.convert = true
	s.web.blocked, s.web.reached = make(chan struct{}), make(chan struct{}, 9)
	m := n.queue()
	id := n.start(Request{Image: m, Method: WebDownload, URI: "http://a/b", MustSucceed: true}).ID
	<-s.web.reached
	testkit.Must(t, n.cfg.Deleter.Delete(t.Context(), m))
	if task := s.wait(id); task.Message != errDeleted.Msg {
		t.Errorf("got %#v", task)
	}
}

func TestPluginsChangeStagedData(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	s.plugins.inject = true
	m := n.stage("abc")
	if task := n.start(Request{Image: m, Method: GlanceDirect, MustSucceed: true}); task.Status != registry.TaskSuccess {
		t.Errorf("a plugin for properties moves the data: %#v", task)
	}
	if m = s.get(m.ID); m.Properties["injected"] != "yes" {
		t.Errorf("got %v", m.Properties)
	}
	before := *m.Checksum
	s.plugins.convert = true
	m = n.stage("abc")
	s.wait(n.start(Request{Image: m, Method: GlanceDirect, AllStores: true, MustSucceed: true}).ID)
	m = s.get(m.ID)
	checkImported(t, m, image.Active, "main", "second", "third")
	if *m.Checksum == before || m.Properties["injected"] != "yes" {
		t.Errorf("got %#v", m)
	}
	s.checkObjects(n, map[string]int{"main": 2, "second": 1, "third": 1})
}

func TestFormatIsCheckedAtImport(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	m := n.queue()
	setFormat := func(format *string) {
		t.Helper()
		_, err := s.reg.Update(t.Context(), m.ID, func(m *image.Image) error { m.DiskFormat = format; return nil })
		testkit.Must(t, err)
	}
	setFormat(nil)
	m, err := n.Stage(t.Context(), operations.Upload{Image: m, Body: strings.NewReader(data), Announced: -1})
	testkit.Must(t, err)
	_, err = n.Import(t.Context(), Request{Image: m, Method: GlanceDirect, MustSucceed: true})
	if image.KindOf(err) != image.Conflict {
		t.Errorf("without a format: %v", err)
	}
	format := "qcow2"
	setFormat(&format)
	_, err = n.Import(t.Context(), Request{Image: m, Method: GlanceDirect, MustSucceed: true})
	if image.KindOf(err) != image.Unsupported {
		t.Errorf("with another format: %v", err)
	}
	format = "raw"
	setFormat(&format)
	n.start(Request{Image: m, Method: GlanceDirect, MustSucceed: true})
	checkImported(t, s.get(m.ID), image.Active, "main")
}

func TestRefusedImports(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	queued, staged := n.queue(), n.stage(data)
	active := n.stage(data)
	n.start(Request{Image: active, Method: GlanceDirect})
	for name, c := range map[string]struct {
		r    Request
		want image.Kind
	}{
		"unknown method":         {Request{Image: queued, Method: "x"}, image.Invalid},
		"without a URI":          {Request{Image: queued, Method: WebDownload}, image.Invalid},
		"forbidden URI":          {Request{Image: queued, Method: WebDownload, URI: "http://forbidden/"}, image.Invalid},
		"without a region":       {Request{Image: queued, Method: GlanceDownload, Remote: RemoteImage{ImageID: uuid.New().String()}}, image.Invalid},
		"remote id is no UUID":   {Request{Image: queued, Method: GlanceDownload, Remote: RemoteImage{Region: "r", ImageID: "x"}}, image.Invalid},
		"not staged":             {Request{Image: queued, Method: GlanceDirect}, image.Conflict},
		"staged, not queued":     {Request{Image: staged, Method: WebDownload, URI: "http://a/"}, image.Conflict},
		"active":                 {Request{Image: active, Method: WebDownload, URI: "http://a/"}, image.Conflict},
		"copy of a queued image": {Request{Image: queued, Method: CopyImage}, image.Conflict},
		"copy to its own store":  {Request{Image: active, Method: CopyImage, Stores: []string{"main"}}, image.Invalid},
		"unknown store":          {Request{Image: staged, Method: GlanceDirect, Stores: []string{"attic"}}, image.Conflict},
		"stores and all stores":  {Request{Image: staged, Method: GlanceDirect, Stores: []string{"main"}, AllStores: true}, image.Invalid},
		"unknown image":          {Request{Image: image.Image{ID: uuid.New().String()}, Method: GlanceDirect}, image.NotFound},
	} {
		if _, err := n.Import(t.Context(), c.r); err == nil || image.KindOf(err) != c.want {
			t.Errorf("%s: got %v, want kind %d", name, err, c.want)
		}
	}
}

// Another import has the lock until its task is an hour old.
func TestLockOfAnotherImport(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	m := n.stage(data)
	lock := func(id string) {
		t.Helper()
		_, err := s.reg.Update(t.Context(), m.ID, func(m *image.Image) error { m.Properties[lockProperty] = id; return nil })
		testkit.Must(t, err)
	}
	other := registry.TaskRun{ID: uuid.New().String(), Type: registry.TaskImageImport, Status: registry.TaskProcessing, ImageID: m.ID, Node: "none"}
	_, _, err := s.reg.StartTask(t.Context(), other, true, func(*image.Image, registry.StagedUpload) error { return nil })
	testkit.Must(t, err)
	lock(other.ID)
	if _, err := n.Import(t.Context(), Request{Image: m, Method: GlanceDirect}); image.KindOf(err) != image.Conflict {
		t.Errorf("got %v", err)
	}
	lock(uuid.New().String()) // its task is gone
	n.start(Request{Image: m, Method: GlanceDirect})
	checkImported(t, s.get(m.ID), image.Active, "main")
}

// A Glance has staged the image: the request belongs there.
func TestStageHostIsThatOfGlance(t *testing.T) {
	s := newSite(t)
	n1, n2 := s.start("n1"), s.start("n2")
	ours, theirs := n1.stage(data), n1.queue()
	theirs, err := s.reg.Update(t.Context(), theirs.ID, func(m *image.Image) error {
		m.Status, m.Properties[registry.StageHostProperty] = image.Uploading, "http://glance"
		return nil
	})
	testkit.Must(t, err)
	for m, want := range map[*image.Image]string{&ours: "", &theirs: "http://glance"} {
		if host, err := n2.StageHost(t.Context(), *m); err != nil || host != want {
			t.Errorf("got %q, %v, want %q", host, err, want)
		}
	}
	if _, err := n2.Import(t.Context(), Request{Image: theirs, Method: GlanceDirect}); image.KindOf(err) != image.Conflict {
		t.Errorf("got %v", err)
	}
}

// A node that can't reach the store leaves the import to another node.
func TestImportRunsWhereStoreIsReachable(t *testing.T) {
	s := newSite(t)
	s.web.data, s.remote = data, "edge"
	edge := s.start("edge")
	r := Request{Image: edge.queue(), Method: WebDownload, URI: "http://a/b", MustSucceed: true}
	id := edge.start(r).ID
	time.Sleep(20 * time.Millisecond) // enough to claim the task by mistake
	if n := s.web.opened.Load(); n > 0 {
		t.Error("the wrong node runs the import")
	}
	r = Request{Image: edge.queue(), Method: WebDownload, URI: "http://user:password@a/b"}
	if _, err := edge.Import(t.Context(), r); image.KindOf(err) != image.Conflict {
		t.Errorf("no other node knows the password: %v", err)
	}
	s.start("n1")
	if task := s.wait(id); task.Status != registry.TaskSuccess {
		t.Errorf("got %#v", task)
	}
}

// Two imports can run. The first project gets one of them, and leaves the other one free.
func TestProjectLeavesSlotsToOthers(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	s.web.data, s.web.blocked, s.web.reached = data, make(chan struct{}), make(chan struct{}, 9)
	var ids []string
	begin := func(project, uri string) {
		t.Helper()
		ids = append(ids, n.start(Request{Image: n.queue(), Method: WebDownload, URI: uri, MustSucceed: true, Caller: Caller{ProjectID: project}}).ID)
	}
	for range 3 {
		begin("slow", "http://a/b")
		begin("slow", "http://user:password@a/b") // waits on this node
	}
	<-s.web.reached
	time.Sleep(20 * time.Millisecond) // enough to start a second download by mistake
	if got := s.web.opened.Load(); got != 1 {
		t.Errorf("%d downloads of one project run", got)
	}
	begin("other", "http://a/b")
	testkit.WaitUntil(t, "the second download begins", func() bool { return s.web.opened.Load() >= 2 })
	close(s.web.blocked)
	for _, id := range ids {
		if task := s.wait(id); task.Status != registry.TaskSuccess {
			t.Errorf("got %#v", task)
		}
	}
}

// Imports that need a password wait on their node. Two of four places are left to other projects.
func TestProjectLeavesWaitingPlacesToOthers(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	n.held = pause.NewSlots(4, 2)
	s.web.data, s.web.blocked = data, make(chan struct{})
	begin := func(project string) (string, error) {
		task, err := n.Import(t.Context(), Request{Image: n.queue(), Method: WebDownload, URI: "http://user:password@a/b", MustSucceed: true, Caller: Caller{ProjectID: project}})
		return task.ID, err
	}
	var ids []string
	for i, c := range []struct {
		project string
		want    error // of this kind, or nil
	}{
		{"greedy", nil},
		{"greedy", nil},
		{"greedy", image.Errorf(image.TooLarge, "")},
		{"other", nil},
		{"other", nil},
		{"third", image.Errorf(image.Unavailable, "")},
	} {
		id, err := begin(c.project)
		if image.KindOf(err) != image.KindOf(c.want) || (err == nil) != (c.want == nil) {
			t.Errorf("import %d: %v, want kind %v", i, err, image.KindOf(c.want))
		}
		if err == nil {
			ids = append(ids, id)
		}
	}
	close(s.web.blocked)
	for _, id := range ids {
		s.wait(id)
	}
	testkit.WaitUntil(t, "no import runs", func() bool { return n.Running() == 0 })
	if _, err := begin("greedy"); err != nil {
		t.Errorf("after the end of the others: %v", err)
	}
}

func TestImportsWaitForFreeSlots(t *testing.T) {
	s := newSite(t)
	n := s.start("n1")
	s.web.data, s.web.blocked, s.web.reached = data, make(chan struct{}), make(chan struct{}, 9)
	var ids []string
	for i := range 5 {
		r := Request{Image: n.queue(), Method: WebDownload, URI: "http://a/b", MustSucceed: true, Caller: Caller{ProjectID: strconv.Itoa(i)}}
		if i%2 == 1 {
			r.URI = "http://user:password@a/b"
		}
		ids = append(ids, n.start(r).ID)
	}
	<-s.web.reached
	<-s.web.reached
	time.Sleep(20 * time.Millisecond) // enough to start a third download by mistake
	if got := s.web.opened.Load(); got != 2 {
		t.Errorf("%d downloads run", got)
	}
	close(s.web.blocked)
	for _, id := range ids {
		task := s.wait(id)
		uri := task.Input["import_req"].(map[string]any)["method"].(map[string]any)["uri"].(string)
		if task.Status != registry.TaskSuccess || strings.Contains(uri, "password") {
			t.Errorf("got %#v", task)
		}
	}
}
