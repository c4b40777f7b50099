package importing

import (
	"context"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/image"
)

// The disk has whole sectors. All stores of an image have the same data. So one store with store_as: raw is enough.
func TestImportStoresRawDisks(t *testing.T) {
	s := newSite(t)
	s.raw = "second"
	n := s.start("n1")
	for name, begin := range map[string]func(m image.Image, file string) registry.Task{
		"staged": func(m image.Image, file string) registry.Task {
			_, err := n.Stage(t.Context(), operations.Upload{Image: m, Body: strings.NewReader(file), Announced: -1})
			testkit.Must(t, err)
			return n.start(Request{Image: m, Method: GlanceDirect, Stores: []string{"main", "second"}, MustSucceed: true})
		},
		"download": func(m image.Image, file string) registry.Task {
			s.web.data = file
			return n.start(Request{Image: m, Method: WebDownload, URI: "http://a/b", Stores: []string{"main", "second"}, MustSucceed: true})
		},
	} {
		m := n.queue()
		if task := s.wait(begin(m, n.makeQcow2(m)).ID); task.Status != registry.TaskSuccess {
			t.Errorf("%s: %s", name, task.Message)
		}
		m = s.get(m.ID)
		checkImported(t, m, image.Active, "main", "second")
		if *m.DiskFormat != "raw" || *m.Size != int64(len(data)/512*512) || m.Properties[image.UploadedHashProperty] == "" {
			t.Errorf("%s: %+v", name, m)
		}
	}
	s.checkObjects(n, map[string]int{"main": 2, "second": 2})
}

func TestImportKeepsFileThatCanNotBeRaw(t *testing.T) {
	s := newSite(t)
	s.raw = "second"
	n := s.start("n1")
	file := string(origintest.MakeQcow2(append([]byte("LUKS\xba\xbe\x00\x02"), make([]byte, 4088)...)))
	s.web.data = file
	for _, method := range []Method{GlanceDirect, WebDownload} {
		m := n.queue()
		n.makeQcow2(m)
		r := Request{Image: m, Method: method, Stores: []string{"main", "second"}, MustSucceed: true}
		if method == GlanceDirect {
			_, err := n.Stage(t.Context(), operations.Upload{Image: m, Body: strings.NewReader(file), Announced: -1})
			testkit.Must(t, err)
		} else {
			r.URI = "http://a/b"
		}
		task := s.wait(n.start(r).ID)
		m = s.get(m.ID)
		if task.Status != registry.TaskSuccess || m.Status != image.Active || len(m.Locations) != 2 || *m.DiskFormat != "qcow2" ||
			*m.Size != int64(len(file)) || !strings.Contains(m.Properties[image.NotConvertedProperty], "luks") {
			t.Errorf("%s: %s, %+v", method, task.Message, m)
		}
	}
	s.checkObjects(n, map[string]int{"main": 2, "second": 2})
}

func TestFailedCopyDoesNotConvertTheImage(t *testing.T) {
	s := newSite(t)
	s.raw = "second"
	n := s.start("n1")
	m := n.queue()
	m, err := n.cfg.Uploader.Upload(t.Context(), operations.Upload{Image: m, Body: strings.NewReader(n.makeQcow2(m)), Announced: -1})
	testkit.Must(t, err)
	copyImage := func() (registry.Task, image.Image) {
		task := s.wait(n.start(Request{Image: s.get(m.ID), Method: CopyImage, Stores: []string{"second", "third"}, MustSucceed: true}).ID)
		return task, s.get(m.ID)
	}
	s.stores["third"].broken.Store(true)
	task, got := copyImage()
	if task.Status != registry.TaskFailure || *got.HashValue != *m.HashValue || len(got.Locations) != 1 || got.Locations[0].ID != m.Locations[0].ID {
		t.Errorf("%s, %+v", task.Status, got)
	}
	s.stores["third"].broken.Store(false)
	if task, got = copyImage(); task.Status != registry.TaskSuccess || *got.DiskFormat != "raw" {
		t.Errorf("%s, %+v", task.Message, got)
	}
	checkImported(t, got, image.Active, "main", "second", "third")
}

// copyHooks calls functions before a copy begins, and instead of its last transaction.
type copyHooks struct {
	registry.Registry
	begin    func(store string)
	complete func(run func())
}

func (r copyHooks) BeginCopy(ctx context.Context, imageID, store, node string) (registry.Upload, error) {
	r.begin(store)
	return r.Registry.BeginCopy(ctx, imageID, store, node)
}

func (r copyHooks) CompleteCopy(ctx context.Context, token, holder string, fn func(*image.Image) error) (m image.Image, err error) {
	r.complete(func() { m, err = r.Registry.CompleteCopy(ctx, token, holder, fn) })
	return m, err
}

// A request has begun to copy the qcow2 file, and has failed. That copy ends while the next request converts the image.
func TestLateCopyDoesNotPreventConversion(t *testing.T) {
	s := newSite(t)
	s.raw = "second"
	s.configure = func(c *Config) { c.MaxParallel = 4 } // the late copy keeps its slot
	var m image.Image
	var repaired atomic.Bool
	written, converting, ended := make(chan struct{}), make(chan struct{}), make(chan struct{})
	beginConversion := sync.OnceFunc(func() { close(converting) })
	defer beginConversion()
	var late sync.Once
	n := s.startWith("n1", copyHooks{s.reg, func(store string) {
		if repaired.Load() {
			beginConversion()
			<-ended
		} else if store == "third" && s.get(m.ID).Properties[image.NotConvertedProperty] != "" {
			<-written
		}
	}, func(run func()) {
		isLate := false
		late.Do(func() { isLate = true })
		if isLate {
			close(written)
			<-converting
			defer close(ended)
		}
		run()
	}}, func(s backends.Store) backends.Store { return s })
	m = n.queue()
	_, err := n.cfg.Uploader.Upload(t.Context(), operations.Upload{Image: m, Body: strings.NewReader(n.makeQcow2(m)), Announced: -1})
	testkit.Must(t, err)
	s.stores["third"].broken.Store(true)
	s.checkStatus(registry.TaskFailure, n.copyTo(m, "second", "third"))
	s.stores["third"].broken.Store(false)
	repaired.Store(true)
	s.checkStatus(registry.TaskSuccess, n.copyTo(m, "second", "third"))
	if got := s.get(m.ID); *got.DiskFormat != "raw" {
		t.Errorf("the image is %s", *got.DiskFormat)
	}
}

// conversionHook calls a function before the upload of a raw disk begins.
type conversionHook struct {
	registry.Registry
	fn func()
}

func (r conversionHook) BeginConversion(ctx context.Context, original registry.Upload) (registry.Upload, error) {
	r.fn()
	return r.Registry.BeginConversion(ctx, original)
}

type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// The file and its disk would otherwise wait for each other's memory.
func TestDiskInPartsWaitsForItsFile(t *testing.T) {
	s := newSite(t)
	s.raw = "main"
	var complete atomic.Bool
	begun := make(chan struct{})
	begin := sync.OnceFunc(func() { close(begun) })
	parts := mem.NewWithParts("main", 16*geometry.ChunkSize)
	n := s.startWith("n1", conversionHook{s.reg, func() {
		if !complete.Load() {
			t.Error("the disk was begun before its file was complete")
		}
		begin()
	}}, func(backends.Store) backends.Store { return parts })
	m := n.queue()
	file := n.makeQcow2(m)
	end := readerFunc(func([]byte) (int, error) {
		select {
		case <-begun:
		case <-time.After(50 * time.Millisecond): // only a wrong start is earlier
		}
		complete.Store(true)
		return 0, io.EOF
	})
	m, err := n.cfg.Uploader.Upload(t.Context(), operations.Upload{Image: m, Body: io.MultiReader(strings.NewReader(file), end), Announced: int64(len(file))})
	if err != nil || *m.DiskFormat != "raw" {
		t.Errorf("%+v, %v", m, err)
	}
}
