package imageapi

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"glimpse/backends/httpread"
	"glimpse/registry/image"
)

// Image contains the fields of an image record that the client needs.
type Image struct {
	ID         string  `json:"id"`
	Name       string  `json:"name"`
	Status     string  `json:"status"`
	DiskFormat *string `json:"disk_format"`
	Size       *int64  `json:"size"`
	Checksum   *string `json:"checksum"` // MD5
	HashAlgo   *string `json:"os_hash_algo"`
	HashValue  *string `json:"os_hash_value"`
	// UploadedHash is set if the store keeps other data than was uploaded. It has the form algorithm:hex.
	UploadedHash string `json:"os_glance_uploaded_hash"`
	// VerifiedHash is the value of image.VerifiedHashProperty.
	VerifiedHash image.FileHash `json:"os_glance_verified_hash,omitempty"`
	// Misnamed is set if a node has withheld the image; see image.MisnamedProperty.
	Misnamed string `json:"os_glance_misnamed_file,omitempty"`
	// Volumes is the value of image.VolumesProperty.
	Volumes string `json:"block_device_mapping,omitempty"`
}

// IsConverted reports whether a service has stored the raw disk in an image with this disk_format instead of the image.
func (m Image) IsConverted(uploaded any) bool {
	return m.UploadedHash != "" || uploaded == "qcow2" && m.DiskFormat != nil && *m.DiskFormat == "raw"
}

// UnmarshalJSON distinguishes "size" from a property "Size". encoding/json does not.
func (m *Image) UnmarshalJSON(b []byte) error {
	type fields Image
	return json.Unmarshal(b, (*fields)(m))
}

// NameFilter returns the value of the parameter "name" that selects the images with this name.
func NameFilter(name string) string {
	if strings.Contains(name, ":") { // without eq:, the server takes the text before the colon for an operator
		return "eq:" + name
	}
	return name
}

// ShowImage returns the record of an image.
func (s *Session) ShowImage(ctx context.Context, id string) (m Image, err error) {
	return m, s.callJSON(ctx, request{method: "GET", base: s.Endpoint, path: imagePath(id)}, http.StatusOK, &m)
}

func imagePath(id string) string { return "/v2/images/" + url.PathEscape(id) }

// CreateImage creates an image without data.
func (s *Session) CreateImage(ctx context.Context, attributes map[string]any) (m Image, err error) {
	return m, s.callJSON(ctx, request{method: "POST", base: s.Endpoint, path: "/v2/images", json: attributes}, http.StatusCreated, &m)
}

// DeleteImage deletes an image.
func (s *Session) DeleteImage(ctx context.Context, id string) error {
	return s.callJSON(ctx, request{method: "DELETE", base: s.Endpoint, path: imagePath(id)}, http.StatusNoContent, nil)
}

// UploadData sends the data of an image to the node at base. It calls begin to get the data,
// and calls it again if the token has expired; the HTTP client may still read from the
// previous reader at that time. size is -1 if unknown. store is "" for the default store.
func (s *Session) UploadData(ctx context.Context, base, id, store string, begin func() (io.Reader, error), size int64) error {
	h := http.Header{}
	if store != "" {
		h["X-Image-Meta-Store"] = []string{store}
	}
	return s.sendBody(ctx, request{base: base, path: imagePath(id) + "/file", header: h, newUpload: begin, size: size})
}

// StageData is like UploadData, but only an import with the method glance-direct makes the image active.
func (s *Session) StageData(ctx context.Context, base, id string, begin func() (io.Reader, error), size int64) error {
	return s.sendBody(ctx, request{
		base: base, path: imagePath(id) + "/stage", header: http.Header{}, newUpload: begin, size: size,
	})
}

// UploadPartSize is the size of each part of an upload in parts, except the last one.
const UploadPartSize = 4 << 20

// Part is the body of a request of an upload in parts.
type Part struct {
	Begin       func() (io.Reader, error) // as in UploadData
	Size        int64                     // of the body
	DecodedSize int64                     // of the part; the body is a zstd frame if Size is smaller
}

func (p Part) newRequest(base, path, key string) request {
	h := http.Header{"X-Glimpse-Upload": {key}}
	if p.Size < p.DecodedSize {
		h.Set("Content-Encoding", "zstd")
		h.Set(decodedSizeHeader, strconv.FormatInt(p.DecodedSize, 10))
	}
	return request{base: base, path: path, header: h, newUpload: p.Begin, size: p.Size}
}

// UploadFirstPart begins an upload in parts, which only Glimpse supports, and returns after the image was stored. key is
// a random text for all its parts. size is the size of the image.
func (s *Session) UploadFirstPart(ctx context.Context, base, id, key, store string, first Part, size int64) error {
	q := first.newRequest(base, partsPath(id), key)
	q.header.Set("X-Glimpse-Image-Size", strconv.FormatInt(size, 10))
	q.header.Set("Expect", "100-continue") // a service without the extension then gets no data
	if store != "" {
		q.header.Set("X-Image-Meta-Store", store)
	}
	return s.sendBody(ctx, q)
}

// UploadPart sends a further part while UploadFirstPart runs. It may be repeated.
func (s *Session) UploadPart(ctx context.Context, base, id, key string, number int64, p Part) error {
	return s.sendBody(ctx, p.newRequest(base, partsPath(id)+"/"+strconv.FormatInt(number, 10), key))
}

func partsPath(id string) string { return "/glimpse/v1/images/" + url.PathEscape(id) + "/parts" }

// sendBody adds no "Expect: 100-continue". uWSGI never answers it, and Apache then holds the body back. Such a Glance
// may also stand behind a node, or beside nodes at the same address.
func (s *Session) sendBody(ctx context.Context, q request) error {
	q.method = "PUT"
	q.header.Set("Content-Type", "application/octet-stream")
	resp, err := s.send(ctx, q)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusNoContent {
		return responseError(resp)
	}
	resp.Body.Close()
	return nil
}

// Import describes how the service gets the data of an image.
type Import struct {
	Method string   // glance-direct or web-download
	URL    string   // for web-download
	Stores []string // empty: the default store
	// CheckedName asks a node to judge the file at URL by this name, before the image is active.
	CheckedName string
}

// ImportImage starts a task that imports the data of an image.
func (s *Session) ImportImage(ctx context.Context, id string, i Import) error {
	method := map[string]any{"name": i.Method}
	if i.URL != "" {
		method["uri"] = i.URL
	}
	if i.CheckedName != "" {
		method[image.CheckFileField] = i.CheckedName
	}
	body := map[string]any{"method": method}
	if len(i.Stores) > 0 {
		body["stores"] = i.Stores
	}
	return s.callJSON(ctx, request{method: "POST", base: s.Endpoint, path: imagePath(id) + "/import", json: body}, http.StatusAccepted, nil)
}

// ListImportMethods returns nil if the service does not list them. It fails only if the service does not answer.
func (s *Session) ListImportMethods(ctx context.Context) ([]string, error) {
	var info map[string]struct{ Value []string }
	err := s.callJSON(ctx, request{method: "GET", base: s.Endpoint, path: "/v2/info/import"}, http.StatusOK, &info)
	if CodeOf(err) != Unreachable {
		err = nil
	}
	return info["import-methods"].Value, err
}

// LacksImportMethod reports whether the service lists its import methods, and this one is missing.
func (s *Session) LacksImportMethod(ctx context.Context, name string) bool {
	methods, _ := s.ListImportMethods(ctx) // the import then shows the fault
	return methods != nil && !slices.Contains(methods, name)
}

// Task is an import task.
type Task struct {
	ID        string `json:"id"`
	Status    string `json:"status"` // pending, processing, success or failure
	Message   string `json:"message"`
	CreatedAt string `json:"created_at"`
}

// LastTask returns the newest task of an image, or the zero value if the image has none.
func (s *Session) LastTask(ctx context.Context, id string) (last Task, err error) {
	var list struct{ Tasks []Task }
	err = s.callJSON(ctx, request{method: "GET", base: s.Endpoint, path: imagePath(id) + "/tasks"}, http.StatusOK, &list)
	for _, t := range list.Tasks {
		if t.CreatedAt > last.CreatedAt {
			last = t
		}
	}
	return last, err
}

// CheckStore returns an error if the service lists its stores, and none with this name accepts uploads.
func (s *Session) CheckStore(ctx context.Context, name string) error {
	var list struct {
		Stores []struct {
			ID       string
			ReadOnly string `json:"read-only"`
		}
	}
	err := s.callJSON(ctx, request{method: "GET", base: s.Endpoint, path: "/v2/info/stores"}, http.StatusOK, &list)
	if code := CodeOf(err); code == NotFound || code == NotAllowed {
		return nil
	}
	if err != nil {
		return err
	}
	var names []string
	for _, st := range list.Stores {
		if st.ReadOnly == "true" {
			continue
		}
		if st.ID == name {
			return nil
		}
		names = append(names, st.ID)
	}
	return Errorf(Usage, "the service has no writable store %q; it has %s", name, plainText([]byte(strings.Join(names, ", "))))
}

// minBytesPerStall must arrive within the stall timeout, so that single bytes don't keep a transfer open.
const minBytesPerStall = 16 << 10

// errStalled ends a transfer that is too slow.
var errStalled = errors.New("less than 16 KiB arrived in time")

// OpenRange requests exactly n bytes at off of an image. Reads fail if less than 16 KiB arrive within the stall timeout.
func (s *Session) OpenRange(ctx context.Context, base, id string, off, n, size int64, stall time.Duration) (io.ReadCloser, error) {
	resp, err := s.openFile(ctx, base, id, size, http.Header{"Range": {fmt.Sprintf("bytes=%d-%d", off, off+n-1)}}, stall)
	if err != nil {
		return nil, err
	}
	got, _ := httpread.ParseContentRange(resp.Header.Get("Content-Range"))
	if resp.StatusCode == http.StatusOK {
		got = httpread.ContentRange{Last: size - 1, Size: size}
	}
	if got.Size > 0 && got.Size != size {
		resp.Body.Close()
		return nil, Errorf(Unreachable, "%s has a file of %d bytes, but the download has begun with one of %d", resp.Request.URL.Host, got.Size, size)
	}
	if got != (httpread.ContentRange{First: off, Last: off + n - 1, Size: size}) {
		resp.Body.Close()
		return nil, Errorf(Unreachable, "%s does not support ranges", resp.Request.URL.Host)
	}
	return s.fileBody(ctx, resp, base, id, off, n, size, stall), nil
}

// OpenFrom requests a file of size bytes from off to its end, or from 0 if the server lacks ranges. total is the size that the
// server names, or -1.
func (s *Session) OpenFrom(
	ctx context.Context, base, id string, off, size int64, stall time.Duration,
) (body io.ReadCloser, begin, total int64, err error) {
	header := http.Header{}
	ranged := off > 0 || s.isSlow(base) // a compressed response has the size only in Content-Range
	if ranged {
		header.Set("Range", fmt.Sprintf("bytes=%d-", off))
	}
	resp, err := s.openFile(ctx, base, id, size, header, stall)
	if err != nil {
		return nil, 0, 0, err
	}
	if resp.StatusCode == http.StatusOK {
		total = resp.ContentLength
		return s.fileBody(ctx, resp, base, id, 0, total, total, stall), 0, total, nil
	}
	got, err := httpread.ParseContentRange(resp.Header.Get("Content-Range"))
	if err != nil || got.First != off || got.Last != got.Size-1 || !ranged {
		resp.Body.Close()
		return nil, 0, 0, Errorf(Unreachable, "%s sends another range than the requested one", resp.Request.URL.Host)
	}
	return s.fileBody(ctx, resp, base, id, off, got.Size-off, got.Size, stall), off, got.Size, nil
}

// ReadHead returns up to n bytes from the start of a file of size bytes.
func (s *Session) ReadHead(ctx context.Context, id string, n, size int64, stall time.Duration) ([]byte, error) {
	body, err := s.OpenRange(ctx, s.Endpoint, id, 0, max(1, min(size, n)), size, stall)
	if err != nil && CodeOf(err) != NotAllowed { // some caches and stores of Glance lack ranges
		body, _, _, err = s.OpenFrom(ctx, s.Endpoint, id, 0, size, stall)
	}
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return io.ReadAll(io.LimitReader(body, n))
}

// openData returns a response with the status 200 or 206. Its body returns io.EOF only if it is complete.
func (s *Session) openData(ctx context.Context, base, path string, header http.Header, stall time.Duration) (*http.Response, error) {
	if s.ForCopies {
		marked := http.Header{image.PurposeHeader: {image.PurposeCopy}}
		maps.Copy(marked, header)
		header = marked
	}
	var host string
	watchdog := httpread.Watchdog{Limit: stall, MinBytes: minBytesPerStall, Cause: errStalled}
	watchdog.Translate = func(ctx context.Context, err error) error {
		return Wrap(Unreachable, requestCause(ctx, err), "the transfer from "+host+" failed")
	}
	return watchdog.Do(ctx, func(ctx context.Context) (*http.Response, error) {
		resp, err := s.send(ctx, request{method: "GET", base: base, path: path, header: header})
		if err != nil {
			return nil, err
		}
		if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusPartialContent {
			return nil, responseError(resp) // reads the body, so it needs the watchdog, too
		}
		host = resp.Request.URL.Host
		return resp, nil
	})
}
