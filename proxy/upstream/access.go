package upstream

import (
	"context"
	"crypto/sha256"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"glimpse/proxy/access/identity"
	"glimpse/registry/image"

	lru "github.com/hashicorp/golang-lru/v2"
)

const (
	// checkTimeout is the time after which a request without an answer uses the outage grace.
	checkTimeout = 10 * time.Second
	// maxRecord is the largest record of an image in bytes.
	maxRecord = 8 << 20
	// maxFile is the size in bytes of the largest file in the cache. Nodes need time and memory for each of its chunks.
	maxFile = 16 << 40
	// maxPermissions limits the permissions that a node remembers.
	maxPermissions = 50_000
)

// errRefused means that the upstream service does not permit the download, or that the image has no
// data that can be cached. The response of the upstream service has the reason.
var errRefused = errors.New("the upstream service does not permit the download")

var (
	// errNotWorking means that the upstream service answers, but can't process requests. Its response has the reason.
	errNotWorking = errors.New("the upstream service does not work")
	errAway       = errors.New("the upstream service has not answered for some time")
)

// accessKey is an image and the hash of an identity.
type accessKey struct {
	image    string
	identity [sha256.Size]byte
}

// Download is the request of a client for the data of an image.
type Download struct {
	ImageID string
	Caller  identity.Identity
	Header  http.Header
}

// permissions remembers which identities may download an image, and asks the upstream service about all others.
type permissions struct {
	cfg     *settings
	tasks   *tasks
	client  *Client
	images  *imageTable
	granted *lru.Cache[accessKey, time.Time] // when the upstream service permitted a download
}

// permit returns the record of an image if the caller may download it. Without ok, the request must be forwarded.
func (p *permissions) permit(ctx context.Context, q Download) (r record, ok bool, err error) {
	c, ok := newSender(q.Header, q.Caller)
	if !ok {
		return record{}, false, nil
	}
	//mutate:replace cmd/glimpse/node.TestNodeInFrontSharesNothingWithOtherCallers c.identity => [32]byte{}
	key := accessKey{q.ImageID, c.identity}
	recent := func() (record, bool) {
		r, age, known := p.permission(key)
		//mutate:replace TestDownloadNeedsPermissionOfUpstream age < p.cfg.MaxStaleness => age >= 0
		return r, known && age < p.cfg.MaxStaleness
	}
	if r, ok := recent(); ok {
		return r, true, nil
	}
	inGrace := func() (record, bool) {
		r, age, known := p.permission(key)
		//mutate:replace TestImagesInUseSurviveOutageOfUpstream p.cfg.OutageGrace => 1<<60
		return r, known && age < p.cfg.MaxStaleness+p.cfg.OutageGrace
	}
	hasGrace := func() bool { _, ok := inGrace(); return ok }
	// A request after a change does not wait for a check that began before it.
	//mutate:replace TestPermissionEndsWithEveryChange p.images.changed(key.image).UnixNano() => 0
	name := fmt.Sprintf("permission %s %x %d", key.image, key.identity, p.images.changed(key.image).UnixNano())
	r, _, err = p.client.awaitShared(ctx, name, hasGrace, func(ctx context.Context) (record, error) {
		if r, ok := recent(); ok { // the check of another client has just ended
			return r, nil
		}
		return p.check(ctx, key, c)
	})
	if err == nil {
		return r, true, nil
	}
	if ctx.Err() != nil {
		return record{}, false, context.Cause(ctx)
	}
	if errors.Is(err, errRefused) {
		return record{}, false, nil
	}
	if r, ok := inGrace(); ok {
		return r, true, nil
	}
	if errors.Is(err, errNotWorking) {
		return record{}, false, nil
	}
	return record{}, false, unavailable(err)
}

// permission returns the record of an image, and how long ago the upstream service has permitted the
// download. A permission ends when a client changes the image through this node.
func (p *permissions) permission(key accessKey) (r record, age time.Duration, ok bool) {
	if at, permitted := p.granted.Get(key); permitted {
		p.images.ifKnown(key.image, func(m *imageState) {
			r, age, ok = m.record, time.Since(at), m.record.ID != "" && at.After(m.changed)
		})
	}
	return r, age, ok
}

// check asks the upstream service for a permission. errRefused is its refusal, and all other errors an outage.
func (p *permissions) check(ctx context.Context, key accessKey, c sender) (r record, err error) {
	began := time.Now()
	r, asked, _ := p.images.record(key.image)
	var unknown error
	var record sync.WaitGroup
	// An image id can get another file: after deleted images are purged, a user can create an image with the same id.
	//mutate:replace TestRecreatedImageHasItsOwnData began.Sub(asked) => 0*began.Sub(asked)
	if !asked.After(p.images.changed(key.image)) || began.Sub(asked) >= p.cfg.MaxStaleness {
		asked = began
		record.Go(func() { r, unknown = p.fetchRecord(ctx, key.image, c) })
	}
	err = p.askPermission(ctx, key.image, c)
	record.Wait()
	if err = errors.Join(err, unknown); err != nil {
		if errors.Is(err, errRefused) {
			//mutate:delete cmd/glimpse/node.TestNodeInFrontAsksAsOftenAsConfigured
			p.granted.Remove(key)
		}
		return r, err
	}
	p.remember(key, r, asked, began, c)
	return r, nil
}

// remember stores a permission, and credentials with which the file can be read. asked and at are the times
// before the requests for the record and for the permission.
func (p *permissions) remember(key accessKey, r record, asked, at time.Time, c sender) {
	p.images.update(r.ID, func(m *imageState) {
		if !r.hasFileOf(m.record) {
			m.content = content{}
		}
		m.record, m.asked = r, asked
		p.keepCredentials(&m.credentials, c, at)
	})
	p.granted.Add(key, at)
}

// fetchRecord reads the record of an image. It returns errRefused for an image without data.
func (p *permissions) fetchRecord(ctx context.Context, id string, c sender) (r record, err error) {
	resp, err := p.client.ask(ctx, "/v2/images/"+id, c, "")
	if err != nil {
		return r, err
	}
	defer resp.Body.Close()
	if err := checkStatus(resp.StatusCode, http.StatusOK); err != nil {
		return r, err
	}
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxRecord))
	if err != nil {
		return r, err
	}
	var properties map[string]any
	// encoding/json would take the property "Size" of a user for the size.
	if errors.Join(json.Unmarshal(b, &r), json.Unmarshal(b, &properties)) != nil {
		return r, errRefused // the client gets the response as it is
	}
	for name := range properties {
		if image.IsGuard(name) {
			r.Guards = map[string]string{name: ""}
		}
	}
	r.Uploaded = image.ParseUploadedFile(func(name string) string { text, _ := properties[name].(string); return text })
	if r.ID != id || r.Status != string(image.Active) || r.Size <= 0 || max(r.Size, r.Uploaded.Size) > maxFile {
		return r, errRefused
	}
	return r, nil
}

// behindEnd is a range behind the end of every file.
const behindEnd = "bytes=4611686018427387904-" // 1 << 62

// askPermission asks whether a client may download an image. A Glance checks this before the range, and does
// not open its store for a range behind the end.
func (p *permissions) askPermission(ctx context.Context, id string, c sender) error {
	resp, err := p.client.ask(ctx, filePath(id), c, behindEnd)
	if err != nil {
		return err
	}
	resp.Body.Close()
	if resp.StatusCode == http.StatusInternalServerError {
		// Either the database of the Glance does not work, or the image has lost its data.
		if _, err := p.fetchRecord(ctx, id, c); err != nil {
			return err
		}
		return errRefused
	}
	//mutate:replace TestDownloadNeedsPermissionOfUpstream http.StatusRequestedRangeNotSatisfiable => resp.StatusCode
	return checkStatus(resp.StatusCode, http.StatusRequestedRangeNotSatisfiable)
}

func filePath(id string) string { return "/v2/images/" + id + "/file" }

func checkStatus(code, want int) error {
	switch {
	case code == want:
		return nil
	case isOutage(code), code == http.StatusInternalServerError:
		return fmt.Errorf("%w: it answered %d", errNotWorking, code)
	}
	return errRefused
}
