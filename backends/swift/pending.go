package swift

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/bounded"
)

// List lists the image objects in the store's containers, but not in those of users.
func (s *Store) List(ctx context.Context, fn func(string, backends.Locator) error) error {
	if s.config.MultiTenant {
		return errors.ErrUnsupported
	}
	return s.forEachContainer(ctx, func(p objectRef) error {
		err := s.forEachPage(ctx, p, "", func(page []entry) error {
			for _, e := range page {
				if _, _, ok := backends.ParseImageKey(e.Name); !ok {
					continue
				}
				if err := fn(backends.KeyOfObject(e.Name), s.locatorFor(p, e.Name)); err != nil {
					return err
				}
			}
			return nil
		})
		if errors.Is(err, backends.ErrNotFound) {
			err = nil // a missing container has no objects
		}
		return err
	})
}

// entry is an object or a container in a listing.
type entry struct {
	Name     string `json:"name"`
	Modified string `json:"last_modified"`
	Hash     string `json:"hash"`
	Bytes    int64  `json:"bytes"`
}

func (e entry) modified() time.Time {
	t, _ := time.Parse("2006-01-02T15:04:05", strings.TrimSuffix(e.Modified, "Z")) // the parser accepts fractions too
	return t
}

const (
	pageEntries = 1000
	pageBytes   = 4 << 20 // a name has at most 1 kB
	maxManifest = 16 << 20
)

// forEachPage calls fn with each page of a container's objects, or of the account's containers, sorted by name.
func (s *Store) forEachPage(ctx context.Context, p objectRef, prefix string, fn func([]entry) error) error {
	marker := ""
	for {
		q := url.Values{"format": {"json"}, "limit": {strconv.Itoa(pageEntries)}, "prefix": {prefix}, "marker": {marker}}
		var page []entry
		if err := s.getJSON(ctx, p, request{method: http.MethodGet, container: p.container, query: q}, pageBytes, &page); err != nil {
			return err
		}
		if len(page) == 0 {
			return nil
		}
		if last := page[len(page)-1].Name; last > marker {
			marker = last
		} else {
			return errors.New("swift: the server repeats a page of a listing")
		}
		if err := fn(page); err != nil {
			return err
		}
	}
}

// getJSON requests a JSON document with a size limit.
func (s *Store) getJSON(ctx context.Context, p objectRef, c request, limit int64, to any) error {
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	resp, err := s.sendRequest(ctx, p, c)
	if err != nil {
		return err
	}
	defer discardBody(resp)
	switch {
	case resp.StatusCode == http.StatusNoContent:
		return nil
	case resp.StatusCode != http.StatusOK:
		return statusError(resp)
	}
	return decodeJSON(ctx, resp, limit, to)
}

// decodeJSON decodes a response with a size limit.
func decodeJSON(ctx context.Context, resp *http.Response, limit int64, to any) error {
	b, err := bounded.ReadAll(resp.Body, limit)
	if errors.Is(err, bounded.ErrTooLarge) {
		return errors.New("swift: a response is too long")
	}
	if err != nil {
		return translateError(ctx, err)
	}
	if json.Unmarshal(b, to) != nil {
		return errors.New("swift: a response is not valid JSON")
	}
	return nil
}

// listStaticSegments returns the segments of a static large object.
func (s *Store) listStaticSegments(ctx context.Context, p objectRef) (names []segment, err error) {
	var all []struct {
		Name string `json:"name"`
		Sub  bool   `json:"sub_slo"`
	}
	c := request{method: http.MethodGet, container: p.container, object: p.object, query: url.Values{"multipart-manifest": {"get"}}}
	if err := s.getJSON(ctx, p, c, maxManifest, &all); err != nil {
		return nil, err
	}
	for _, n := range all {
		container, object, ok := strings.Cut(strings.TrimPrefix(n.Name, "/"), "/")
		if !ok || n.Sub {
			return nil, fmt.Errorf("swift: this kind of manifest can't be deleted: %w", errors.ErrUnsupported)
		}
		names = append(names, segment{container, object})
	}
	return names, nil
}

// Pending lists the uploads that still have their marker, and segments without an object.
func (s *Store) Pending(ctx context.Context, fn func(backends.Locator, time.Time) error) error {
	return s.forEachContainer(ctx, func(p objectRef) error {
		var o pendingScanner
		err := s.forEachPage(ctx, p, "", func(page []entry) error {
			for _, e := range page {
				if err := o.add(e, func(u upload, at time.Time) error { return fn(s.locatorFor(p, u.object), at) }); err != nil {
					return err
				}
			}
			return nil
		})
		if err == nil {
			err = o.finishUpload(func(u upload, at time.Time) error { return fn(s.locatorFor(p, u.object), at) })
		}
		if errors.Is(err, backends.ErrNotFound) {
			err = nil // a missing container has no uploads
		}
		return err
	})
}

// forEachContainer calls fn for all containers of the store.
func (s *Store) forEachContainer(ctx context.Context, fn func(objectRef) error) error {
	p := objectRef{account: s.ownAccount()}
	if err := s.setStorageURL(ctx, &p); err != nil {
		return err
	}
	if s.config.Seed == 0 && !s.config.MultiTenant {
		p.container = s.config.Container
		return fn(p)
	}
	prefix := s.config.Container + "_"
	return s.forEachPage(ctx, p, prefix, func(page []entry) error {
		for _, e := range page {
			digits := strings.ReplaceAll(strings.TrimPrefix(e.Name, prefix), "-", "")
			if len(digits) > s.config.Seed && !s.config.MultiTenant {
				continue
			}
			p.container = e.Name
			if err := fn(p); err != nil {
				return err
			}
		}
		return nil
	})
}

// pendingScanner finds unfinished uploads in a sorted listing: an object, its segments, then the marker.
type pendingScanner struct {
	objects   []string // objects with names that are prefixes of the current name
	current   upload
	lastWrite time.Time
	hasMarker bool
	hasObject bool
}

func (o *pendingScanner) add(e entry, fn func(upload, time.Time) error) error {
	for len(o.objects) > 0 && !strings.HasPrefix(e.Name, o.objects[len(o.objects)-1]) {
		o.objects = o.objects[:len(o.objects)-1]
	}
	u, marker, ok := parseUploadName(e.Name)
	if !ok {
		o.objects = append(o.objects, e.Name)
		return o.finishUpload(fn)
	}
	if u != o.current {
		if err := o.finishUpload(fn); err != nil {
			return err
		}
		o.current = u
		for _, name := range o.objects {
			o.hasObject = o.hasObject || name == u.object
		}
	}
	o.hasMarker = o.hasMarker || marker
	if t := e.modified(); t.After(o.lastWrite) {
		o.lastWrite = t
	}
	return nil
}

// finishUpload reports the current upload if it is unfinished. All its names have been read.
func (o *pendingScanner) finishUpload(fn func(upload, time.Time) error) error {
	u, at, found := o.current, o.lastWrite, o.current.object != "" && (o.hasMarker || !o.hasObject)
	o.current, o.lastWrite, o.hasMarker, o.hasObject = upload{}, time.Time{}, false, false
	if !found {
		return nil
	}
	return fn(u, at)
}

// Abort first deletes the marker. Without it, an upload can't be committed.
func (s *Store) Abort(ctx context.Context, at backends.Locator) error {
	p, err := s.resolveLocation(at)
	if err != nil {
		return err
	}
	uploads := map[upload]bool{} // the value is true if the marker exists
	for _, mark := range []string{uploadMark, oldUploadMark} {
		err := s.forEachPage(ctx, p, p.object+mark, func(page []entry) error {
			for _, e := range page {
				if u, marker, ok := parseUploadName(e.Name); ok && u.object == p.object {
					uploads[u] = uploads[u] || marker
				}
			}
			return nil
		})
		if errors.Is(err, backends.ErrNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	for u, marked := range uploads {
		_, aerr := s.abortUpload(ctx, p, u, marked)
		err = errors.Join(err, aerr)
	}
	if err != nil || len(uploads) == 0 {
		return err
	}
	return s.dropContainer(ctx, p)
}

// abortUpload removes the data of one upload, unless it is committed. marked: its marker may exist.
func (s *Store) abortUpload(ctx context.Context, p objectRef, u upload, marked bool) (committed bool, err error) {
	if marked {
		_, err := s.requestHeader(ctx, p, request{method: http.MethodDelete, container: p.container, object: u.markerName()})
		if err != nil && !errors.Is(err, backends.ErrNotFound) {
			return false, err
		}
		if err == nil { // this call has deleted the marker, so it also deletes the object
			if err := s.removeUploaded(ctx, p, u); err != nil {
				return false, err
			}
		}
	}
	h, err := s.requestHeader(ctx, p, request{method: http.MethodHead, container: p.container, object: p.object})
	switch {
	//mutate:false TestStoreSuite/Glance/the_id
	case err == nil && h.Get(metaUpload) == u.id:
		return true, nil
	case err != nil && !errors.Is(err, backends.ErrNotFound):
		return false, err
	}
	return false, s.removeSegments(ctx, p, u.prefix())
}
