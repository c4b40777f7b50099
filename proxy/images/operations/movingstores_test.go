package operations

import (
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/file"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
)

// movingStore is the configuration of a store. Its name is a symbolic link to the folder with the data.
type movingStore struct {
	name             string
	former           string // an earlier name with older images; servers have none
	isServer         bool   // the name is also that of a server
	readOnly, silent bool
}

// prefix begins the URLs of new objects.
func (m movingStore) prefix() string {
	if m.isServer {
		return "s3://" + path.Base(m.name) + "/images/"
	}
	return "file://" + m.name + "/"
}

// fileOf returns the file that the driver opens for a URL, or "". Like the real drivers, it ignores the URL's server.
func (m movingStore) fileOf(url string) string {
	if m.isFormer(backends.NewLocator(url)) {
		return filepath.Join(m.former, path.Base(url))
	}
	if !m.isServer && !strings.HasPrefix(url, m.prefix()) {
		return ""
	}
	return filepath.Join(m.name, path.Base(url))
}

func (m movingStore) isFormer(at backends.Locator) bool {
	return m.former != "" && m.former != m.name && strings.HasPrefix(at.Reveal(), "file://"+m.former+"/")
}

func (m movingStore) open(t *testing.T, id string) origin.Store {
	c := file.Config{Folders: []file.Folder{{Path: m.name}}}
	if m.former != "" {
		c.Former = []string{m.former}
	}
	folder, err := file.Open(t.Context(), c)
	testkit.Must(t, err)
	t.Cleanup(func() { folder.Close() })
	return origin.Store{
		ID: id, ReadOnly: m.readOnly, Schemes: []string{"file", "s3"}, Backend: movingDriver{folder, m},
		Owns:   func(at backends.Locator) bool { return strings.HasPrefix(at.Reveal(), m.prefix()) || m.isFormer(at) },
		Former: m.isFormer,
	}
}

// movingDriver is the real driver for folders, with the URLs of a movingStore.
type movingDriver struct {
	*file.Store
	movingStore
}

var errSilentStore = fmt.Errorf("silent: %w", backends.ErrUnavailable)

func (d movingDriver) in(at backends.Locator) backends.Locator {
	if d.isServer {
		return backends.NewLocator("file://" + d.fileOf(at.Reveal()))
	}
	return at
}

func (d movingDriver) out(at backends.Locator) backends.Locator {
	return backends.NewLocator(d.prefix() + path.Base(at.Reveal())).AsOwn()
}

// Stat has no validator, because a mirror has other inodes.
func (d movingDriver) Stat(ctx context.Context, at backends.Locator) (backends.Info, error) {
	if d.silent {
		return backends.Info{}, errSilentStore
	}
	info, err := d.Store.Stat(ctx, d.in(at))
	return backends.Info{Size: info.Size}, err
}

func (d movingDriver) Open(ctx context.Context, at backends.Locator, _ string, off, n int64) (io.ReadCloser, error) {
	return d.Store.Open(ctx, d.in(at), "", off, n)
}

func (d movingDriver) Identify(
	ctx context.Context, at backends.Locator,
) (backends.Identity, []backends.Container, error) {
	if d.silent {
		return backends.Identity{}, nil, errSilentStore
	}
	id, containers, err := d.Store.Identify(ctx, d.in(at))
	id.Modified, id.Lags = time.Time{}, false // neither the speed nor the file system of the machine decides
	return id, containers, err
}

func (d movingDriver) Delete(ctx context.Context, at backends.Locator) error {
	if d.silent {
		return errSilentStore
	}
	return d.Store.Delete(ctx, d.in(at))
}

func (d movingDriver) Abort(ctx context.Context, at backends.Locator) error {
	return d.Store.Abort(ctx, d.in(at))
}

func (d movingDriver) AbortPublic(ctx context.Context, name backends.PublicName) (bool, error) {
	name.At = d.in(name.At)
	return d.Store.AbortPublic(ctx, name)
}

func (d movingDriver) List(ctx context.Context, fn func(string, backends.Locator) error) error {
	return d.Store.List(ctx, func(key string, at backends.Locator) error { return fn(key, d.out(at)) })
}

func (d movingDriver) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	if d.silent {
		return nil, errSilentStore
	}
	w, err := d.Store.Create(ctx, key, size)
	if err != nil {
		return nil, err
	}
	return movingWriter{w.(backends.PublicWriter), d}, nil
}

type movingWriter struct {
	backends.PublicWriter
	d movingDriver
}

func (w movingWriter) Locator() backends.Locator { return w.d.out(w.PublicWriter.Locator()) }

func (w movingWriter) Commit(ctx context.Context) (backends.Locator, error) {
	at, err := w.PublicWriter.Commit(ctx)
	return w.d.out(at), err
}

func (w movingWriter) PublicName(ctx context.Context, imageID string) (backends.PublicName, error) {
	name, err := w.PublicWriter.PublicName(ctx, imageID)
	name.At = w.d.out(name.At)
	return name, err
}

func (w movingWriter) Publish(claim backends.Claim) {
	w.PublicWriter.Publish(func(ctx context.Context, name backends.PublicName) error {
		name.At = w.d.out(name.At)
		return claim(ctx, name)
	})
}

// hasBytes reports whether a file has the data of an image, which is its id.
func hasBytes(file, imageID string) bool {
	data, err := os.ReadFile(file)
	return err == nil && string(data) == imageID
}
