// Package mem is an image store in memory, for tests. It behaves like the other drivers.
package mem

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/backends"
)

const scheme = "mem://"

// Store holds its objects in a map.
type Store struct {
	id string

	mu struct {
		sync.Mutex
		objects map[string]object
		pending map[*writer]time.Time
	}
}

// lastVersion is the validator of the newest object in all stores. As with real stores, no two servers use the same one.
var lastVersion atomic.Int64

type object struct {
	data      []byte
	validator string
}

// New returns an empty store. Its locations contain the id.
func New(id string) *Store {
	s := &Store{id: id}
	s.mu.objects = map[string]object{}
	s.mu.pending = map[*writer]time.Time{}
	return s
}

var (
	_ backends.Store      = (*Store)(nil)
	_ backends.Lister     = (*Store)(nil)
	_ backends.Identifier = (*Store)(nil)
)

// Caps returns all abilities except InUse and PartSize.
func (s *Store) Caps() backends.Caps {
	return backends.Caps{Ranged: true, UnknownSize: true, Validators: true, NoReplace: true, Pending: true}
}

func (s *Store) locator(key string) backends.Locator {
	return backends.NewLocator(scheme + s.id + "/" + key)
}

func (s *Store) key(at backends.Locator) (string, error) {
	key, ok := strings.CutPrefix(at.Reveal(), scheme+s.id+"/")
	if !ok {
		return "", fmt.Errorf("mem: the location does not belong to this store: %w", backends.ErrNotFound)
	}
	return key, nil
}

func (s *Store) findObject(at backends.Locator) (object, error) {
	key, err := s.key(at)
	if err != nil {
		return object{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	o, ok := s.mu.objects[key]
	if !ok {
		return object{}, fmt.Errorf("mem: %w", backends.ErrNotFound)
	}
	return o, nil
}

// Stat returns the size and the validator of an object.
func (s *Store) Stat(_ context.Context, at backends.Locator) (backends.Info, error) {
	o, err := s.findObject(at)
	return backends.Info{Size: int64(len(o.data)), Validator: o.validator}, err
}

// Open reads a range of an object.
func (s *Store) Open(ctx context.Context, at backends.Locator, validator string, off, n int64) (io.ReadCloser, error) {
	o, err := s.findObject(at)
	if err != nil {
		return nil, err
	}
	if validator != "" && validator != o.validator {
		return nil, fmt.Errorf("mem: %w", backends.ErrChanged)
	}
	r := &reader{ctx: ctx, s: s, at: at, validator: o.validator, pinned: validator != ""}
	r.data = bytes.NewReader(o.data[min(max(off, 0), int64(len(o.data))):])
	if n < 0 {
		n = int64(r.data.Len())
	}
	r.remaining = n
	return r, nil
}

// reader detects an overwritten object, as the other drivers do.
type reader struct {
	ctx       context.Context
	s         *Store
	at        backends.Locator
	validator string
	pinned    bool
	data      *bytes.Reader
	remaining int64
}

func (r *reader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	if r.remaining == 0 {
		return 0, io.EOF
	}
	if o, err := r.s.findObject(r.at); r.pinned && (err != nil || o.validator != r.validator) {
		return 0, fmt.Errorf("mem: %w", backends.ErrChanged)
	}
	k, err := r.data.Read(p[:min(int64(len(p)), r.remaining)])
	r.remaining -= int64(k)
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return k, err
}

func (r *reader) Close() error { return nil }

// Create prepares an upload.
func (s *Store) Create(_ context.Context, key string, size int64) (backends.Writer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.mu.objects[key]; ok {
		return nil, fmt.Errorf("mem: %w", backends.ErrExists)
	}
	return &writer{s: s, key: key, size: size}, nil
}

// Delete removes an object.
func (s *Store) Delete(_ context.Context, at backends.Locator) error {
	key, err := s.key(at)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.mu.objects[key]; !ok {
		return fmt.Errorf("mem: %w", backends.ErrNotFound)
	}
	delete(s.mu.objects, key)
	return nil
}

// Pending lists the writers that are neither committed nor cancelled.
func (s *Store) Pending(_ context.Context, fn func(backends.Locator, time.Time) error) error {
	s.mu.Lock()
	found := map[string]time.Time{}
	for w, at := range s.mu.pending {
		found[w.key] = at
	}
	s.mu.Unlock()
	for key, at := range found {
		if err := fn(s.locator(key), at); err != nil {
			return err
		}
	}
	return nil
}

// Abort ends all uploads to a location.
func (s *Store) Abort(_ context.Context, at backends.Locator) error {
	key, err := s.key(at)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.mu.pending, func(w *writer, _ time.Time) bool { return w.key == key })
	return nil
}

// Close does nothing.
func (s *Store) Close() error { return nil }

// Len returns the number of objects.
func (s *Store) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.objects)
}

// Replace overwrites an object, which no upload can do. Tests use it to change an origin.
func (s *Store) Replace(key string, data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.objects[key] = newObject(bytes.Clone(data))
}

// Damage changes the data of an object as a failing disk does: its validator stays.
func (s *Store) Damage(key string, data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.objects[key] = object{bytes.Clone(data), s.mu.objects[key].validator}
}

func newObject(data []byte) object {
	return object{data, strconv.FormatInt(lastVersion.Add(1), 10)}
}

type writer struct {
	s     *Store
	key   string
	size  int64
	buf   []byte
	begun bool
	done  bool

	public backends.Locator // Glance's name
	claim  backends.Claim   // nil: the object gets the key
}

func (w *writer) begin() {
	if w.begun {
		return
	}
	w.begun = true
	w.s.mu.Lock()
	defer w.s.mu.Unlock()
	w.s.mu.pending[w] = time.Now()
}

func (w *writer) Write(p []byte) (int, error) {
	w.begin()
	if w.size >= 0 && int64(len(w.buf)+len(p)) > w.size {
		return 0, fmt.Errorf("mem: the data exceed the announced size of %d bytes", w.size)
	}
	w.buf = append(w.buf, p...)
	return len(p), nil
}

func (w *writer) Locator() backends.Locator { return w.s.locator(w.key) }

func (w *writer) Commit(ctx context.Context) (backends.Locator, error) {
	if err := ctx.Err(); err != nil {
		return backends.Locator{}, err
	}
	if w.size >= 0 && int64(len(w.buf)) != w.size {
		return backends.Locator{}, fmt.Errorf("mem: received %d bytes, but the announced size is %d", len(w.buf), w.size)
	}
	w.begin()
	o := newObject(w.buf)
	public := backends.PublicName{At: w.public, Identity: o.validator}
	return backends.CommitPublic(ctx, w.claim, public, w.Locator(), func(at backends.Locator) error { return w.put(at, o) })
}

func (w *writer) put(at backends.Locator, o object) error {
	key, err := w.s.key(at)
	if err != nil {
		return err
	}
	w.s.mu.Lock()
	defer w.s.mu.Unlock()
	if _, ok := w.s.mu.pending[w]; !ok {
		return fmt.Errorf("mem: the upload was aborted: %w", backends.ErrNotFound)
	}
	if _, ok := w.s.mu.objects[key]; ok {
		return fmt.Errorf("mem: %w", backends.ErrExists)
	}
	w.s.mu.objects[key] = o
	delete(w.s.mu.pending, w)
	w.done = true
	return nil
}

func (w *writer) Cancel() error {
	if w.done {
		return nil
	}
	w.s.mu.Lock()
	defer w.s.mu.Unlock()
	delete(w.s.mu.pending, w)
	w.done, w.buf = true, nil
	return nil
}

// List lists the image objects.
func (s *Store) List(_ context.Context, fn func(string, backends.Locator) error) error {
	s.mu.Lock()
	keys := slices.Collect(maps.Keys(s.mu.objects))
	s.mu.Unlock()
	for _, key := range keys {
		if _, _, ok := backends.ParseImageKey(key); !ok {
			continue
		}
		if err := fn(key, s.locator(key)); err != nil {
			return err
		}
	}
	return nil
}
