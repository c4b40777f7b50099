package upstream

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// A Glance stores image.ExpectedHashProperty and ignores it. So this node compares the files that pass it, and refuses
// the other ways on which data can reach such an image. A Glimpse behind this node does all that itself.

const (
	// maxRecordJSON limits a record. With its default quotas, a Glance holds less.
	maxRecordJSON = 16 << 20
	// maxCreateJSON limits the memory for a request of a client that nobody has authenticated yet.
	maxCreateJSON = 128 << 10
	// recordTimeout limits one request for a record. A busy Glance must not fail an upload.
	recordTimeout = 5 * time.Minute
	// statusTime limits each wait for a Glance after a mismatch. Behind a proxy that buffers, it never sees the upload.
	statusTime = 15 * time.Second
)

// imagePath matches a clean path, and has the groups id and part.
var imagePath = regexp.MustCompile(`^/v2(?:\.\d+)?/images(?:/([0-9a-fA-F-]{36})(?:/(\w+))?)?$`)

// forwardChange is Forward for a request that can change an image.
func (f *Forwarder) forwardChange(ctx context.Context, q Request) (resp *http.Response, err error) {
	target, _, _ := strings.Cut(q.Target, "?")
	decoded, _ := url.PathUnescape(target)
	m := imagePath.FindStringSubmatch(path.Clean(decoded))
	if m == nil {
		return f.forward(ctx, q)
	}
	c := imageCall{forwarder: f, id: m[1], header: q.Header.Clone()}
	switch part := m[2]; {
	case q.Method == http.MethodPost && c.id == "":
		dropInheritedHash(&q)
	case q.Method == http.MethodPut && (part == "file" || part == "stage"):
		return c.upload(ctx, q)
	case q.Method == http.MethodPost && (part == "import" || part == "locations"),
		q.Method == http.MethodPatch && part == "" && c.id != "" && addsLocation(&q):
		if err := c.refuseUncheckedData(ctx); err != nil {
			return nil, q.refuse(err)
		}
	}
	return f.forward(ctx, q)
}

// refuse closes the body, as a forwarded request does.
func (q Request) refuse(err error) error {
	if q.Body != nil {
		q.Body.Close()
	}
	return err
}

// readCloser is a body with other bytes than the client has sent, or with the same ones again.
type readCloser struct {
	io.Reader
	io.Closer
}

// peekJSON decodes a short body, and leaves all of it in the request. The upstream service answers invalid ones.
func (q *Request) peekJSON(v any) bool {
	if q.Body == nil {
		return false
	}
	start, err := io.ReadAll(io.LimitReader(q.Body, maxCreateJSON))
	rest := io.Reader(q.Body)
	if err != nil {
		rest = failedReader{err}
	}
	q.Body = readCloser{io.MultiReader(bytes.NewReader(start), rest), q.Body}
	return err == nil && len(start) < maxCreateJSON && json.Unmarshal(start, v) == nil
}

type failedReader struct{ err error }

func (r failedReader) Read([]byte) (int, error) { return 0, r.err }

// dropInheritedHash removes the expected hash from the request that creates a snapshot, or the image of a volume.
func dropInheritedHash(q *Request) {
	var fields map[string]jsontext.Value
	if !q.peekJSON(&fields) || fields[image.ExpectedHashProperty] == nil {
		return
	}
	// Cinder names no volume. It adds this property to a volume whose image it has downloaded, and not to a clone.
	isOfVolume := fields["signature_verified"] != nil || q.Header.Get("X-Service-Token") != ""
	//mutate:true proxy/api.TestImageOfVolumeLosesInheritedHash
	if !isOfVolume && !parseImage(fields).InheritsExpectedHash() {
		return
	}
	delete(fields, image.ExpectedHashProperty)
	if body, err := json.Marshal(fields); err == nil {
		q.Body, q.Size = readCloser{bytes.NewReader(body), q.Body}, int64(len(body))
	}
}

// addsLocation reports whether a patch may add a location. The earlier format has the path as the value of its operation.
func addsLocation(q *Request) bool {
	var operations []map[string]any
	return q.peekJSON(&operations) && slices.ContainsFunc(operations, func(op map[string]any) bool {
		return slices.ContainsFunc([]string{"path", "add", "replace"}, func(key string) bool {
			text, _ := op[key].(string)
			return text == "/locations" || strings.HasPrefix(text, "/locations/")
		})
	})
}

// parseImage returns the status and the tags of a record, and all its texts as properties.
func parseImage(fields map[string]jsontext.Value) image.Image {
	m := image.Image{Properties: map[string]string{}}
	for name, value := range fields {
		if text := ""; value.Kind() == '"' && json.Unmarshal(value, &text) == nil {
			m.Properties[name] = text
		}
	}
	m.Status = image.Status(m.Properties["status"])
	_ = json.Unmarshal(fields["tags"], &m.Tags) // a record may lack them
	return m
}

// imageCall sends this node's requests about one image, with the credentials of the client.
type imageCall struct {
	forwarder *Forwarder
	id        string
	header    http.Header // of the client's request
}

var errNoRecord = image.Errorf(image.Unavailable, "The Image service behind this node does not return the image.")

// send returns the status of the response, and decodes its body after a success. answer may be nil.
func (c imageCall) send(ctx context.Context, method, target, patch string, answer any) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	q := Request{Method: method, Target: target, Header: c.header.Clone()}
	for _, name := range []string{"Accept-Encoding", "Content-Type", "Content-Encoding", "Content-Range"} {
		q.Header.Del(name)
	}
	q.Header.Set("Accept", "application/json")
	if patch != "" {
		q.Header.Set("Content-Type", "application/openstack-images-v2.1-json-patch")
		q.Body, q.Size = io.NopCloser(strings.NewReader(patch)), int64(len(patch))
	}
	resp, err := c.forwarder.forward(ctx, q)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	switch code := resp.StatusCode; {
	//mutate:replace proxy/api.TestUploadNeedsRecordFromUpstream http.StatusInternalServerError => 1000
	case code >= http.StatusInternalServerError, code == http.StatusTooManyRequests:
		return code, errNoRecord
	case code == http.StatusOK && answer != nil:
		if json.UnmarshalRead(io.LimitReader(resp.Body, maxRecordJSON), answer) != nil {
			return code, errNoRecord
		}
	}
	return resp.StatusCode, nil
}

// load returns an empty record if the client may not see the image. The upstream service then refuses its request too.
func (c imageCall) load(ctx context.Context) (image.Image, error) {
	var fields map[string]jsontext.Value
	_, err := c.send(ctx, http.MethodGet, "/v2/images/"+c.id, "", &fields)
	return parseImage(fields), err
}

// findExpectation returns the record, and the hash that this node must enforce, or "".
func (c imageCall) findExpectation(ctx context.Context) (m image.Image, expected image.FileHash, err error) {
	if m, err = c.load(ctx); err != nil || !m.AwaitsFile() {
		return m, "", err
	}
	wanted := m.Clone()
	//mutate:false cmd/tests/systest/upstream.TestNodeInFrontChecksExpectedHash
	if m.InheritsExpectedHash() {
		delete(wanted.Properties, image.ExpectedHashProperty)
	}
	var invalid error
	if m.Status == image.Queued { // the tag stays after a staged file was compared
		invalid = wanted.ApplyHashTags(image.Image{})
	}
	if invalid == nil {
		expected, invalid = wanted.ExpectedHash()
	}
	if expected == "" && invalid == nil {
		return m, "", nil
	}
	var upstream struct {
		Features []string `json:"features"`
	}
	_, _ = c.send(ctx, http.MethodGet, "/glimpse/v1/features", "", &upstream)
	if slices.Contains(upstream.Features, image.ExpectedHashProperty) {
		return image.Image{}, "", nil
	}
	return m, expected, invalid // without an answer, this node compares
}

// refuseUncheckedData precedes a request after which the upstream service reads data that does not pass this node.
func (c imageCall) refuseUncheckedData(ctx context.Context) error {
	_, expected, err := c.findExpectation(ctx)
	//mutate:true cmd/tests/systest/upstream.TestNodeInFrontChecksExpectedHash
	if expected == "" {
		return err
	}
	return image.Errorf(image.Conflict, "The Glance behind this node would not compare the data with %s. Set the hash "+
		"first, and then upload or stage the file. Or remove the hash.", image.ExpectedHashProperty)
}

// upload forwards a file. The upstream service gets its end only if the file has the expected hash.
func (c imageCall) upload(ctx context.Context, q Request) (*http.Response, error) {
	m, expected, err := c.findExpectation(ctx)
	if err == nil && q.Body == nil && expected != "" {
		err = expected.Check(image.SumOf(expected.New()))
	}
	if err != nil {
		return nil, q.refuse(err)
	}
	var file *comparedBody
	if q.Body != nil && expected != "" {
		sending, cancel := context.WithCancel(ctx)
		defer cancel()
		file = &comparedBody{
			Closer: q.Body, data: bufio.NewReaderSize(q.Body, 32<<10), expected: expected, sum: expected.New(),
			beforeAbort: func() { c.awaitQueued(sending, false) },
		}
		q.Body = file
	}
	resp, err := c.forwarder.forward(ctx, q)
	if mismatch := file.mismatch(); mismatch != nil {
		if err == nil {
			resp.Body.Close()
		}
		c.awaitQueued(ctx, true)
		return nil, mismatch
	}
	_, hasProperty := m.Properties[image.ExpectedHashProperty]
	if err == nil && resp.StatusCode < http.StatusMultipleChoices && hasProperty && m.AwaitsFile() {
		c.removeExpectedHash(ctx)
	}
	return resp, err
}

// awaitQueued waits until the image is queued, or until it is not. After a mismatch, the Glance must first begin the
// upload and then undo it. Otherwise the client's next file could meet the status saving.
func (c imageCall) awaitQueued(ctx context.Context, want bool) {
	ctx, cancel := context.WithTimeout(ctx, statusTime)
	defer cancel()
	for pause.For(ctx, 100*time.Millisecond) == nil {
		if m, err := c.load(ctx); err != nil || m.Status == "" || (m.Status == image.Queued) == want {
			return
		}
	}
}

// removeExpectedHash prevents that snapshots and volumes inherit the property. The upload has succeeded in any case.
func (c imageCall) removeExpectedHash(ctx context.Context) {
	patch := fmt.Sprintf(`[{"op": "remove", "path": "/%s"}]`, image.ExpectedHashProperty)
	if code, err := c.send(ctx, http.MethodPatch, "/v2/images/"+c.id, patch, nil); code != http.StatusOK {
		c.forwarder.cfg.Log.Warn("an uploaded image keeps the property glimpse_expected_hash, because the upstream "+
			"service has not removed it", "image", c.id, "status", code, "error", err)
	}
}

// comparedBody fails instead of returning the last bytes of a file with another hash.
type comparedBody struct {
	io.Closer
	data     *bufio.Reader
	expected image.FileHash
	sum      hash.Hash
	wrong    atomic.Pointer[error] // net/http reads the body in another goroutine

	beforeAbort func()
}

func (b *comparedBody) Read(p []byte) (int, error) {
	n, err := b.data.Read(p)
	b.sum.Write(p[:n])
	if err == nil {
		_, err = b.data.Peek(1)
	}
	if errors.Is(err, io.EOF) {
		//mutate:false cmd/tests/systest/upstream.TestNodeInFrontChecksExpectedHash
		if wrong := b.expected.Check(image.SumOf(b.sum)); wrong != nil {
			b.beforeAbort()
			b.wrong.Store(&wrong)
			return 0, wrong
		}
	} else if err != nil {
		return 0, err // these bytes may be the last ones
	}
	return n, err
}

// mismatch returns nil for a nil body.
func (b *comparedBody) mismatch() error {
	if b == nil || b.wrong.Load() == nil {
		return nil
	}
	return *b.wrong.Load()
}
