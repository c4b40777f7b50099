package api

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/valyala/fasthttp"

	"glimpse/registry/base/bounded"
	"glimpse/registry/image"
)

// Limits of a JSON body.
const (
	maxJSONBody      = 1 << 20 // bytes
	maxJSONDepth     = 32
	parsedJSONFactor = 8 // estimated memory of a parsed document, per byte of its text
)

func encodeJSON(v any) ([]byte, error) {
	return json.Marshal(v, json.Deterministic(true), jsontext.EscapeForHTML(false))
}

func writeJSON(w io.Writer, v any) error {
	return json.MarshalWrite(w, v, json.Deterministic(true), jsontext.EscapeForHTML(false))
}

// respondJSON sends v as JSON.
func (r *request) respondJSON(code int, v any) error {
	b := r.newJSONBuffer()
	if err := writeJSON(b, v); err != nil {
		b.Close()
		return err
	}
	r.respondBuffer(code, b)
	return nil
}

// respondEmpty sends a response without a body.
func (r *request) respondEmpty(code int) error {
	r.http.Response.SetStatusCode(code)
	r.http.Response.Header.SetContentType("text/html; charset=UTF-8")
	return nil
}

// respondNoContent sends the status 204, unless err is not nil.
func (r *request) respondNoContent(err error) error {
	if err != nil {
		return err
	}
	return r.respondEmpty(fasthttp.StatusNoContent)
}

// readBody reads a JSON body of limited size. One deadline covers the whole body.
func (r *request) readBody() ([]byte, error) {
	if n := r.http.Request.Header.ContentLength(); n > maxJSONBody {
		return nil, image.Errorf(image.TooLarge, "The body is larger than %d bytes.", maxJSONBody)
	}
	stream := r.http.RequestBodyStream()
	if stream == nil {
		return nil, nil
	}
	r.bodyMemory = reservation{limit: &r.server.jsonMemory, project: r.caller.ProjectID}
	_ = r.http.Conn().SetReadDeadline(time.Now().Add(r.server.cfg.StallTimeout))
	b, err := bounded.ReadAll(&documentReader{stream, &r.bodyMemory, 0}, maxJSONBody)
	r.bodySize, r.bodyRead = int64(len(b)), len(b) <= maxJSONBody && !errors.Is(err, errTooManyLargeResponses)
	switch {
	case errors.Is(err, errTooManyLargeResponses):
		return nil, errTooManyLargeResponses
	case errors.Is(err, bounded.ErrTooLarge):
		return nil, image.Errorf(image.TooLarge, "The body is larger than %d bytes.", maxJSONBody)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, image.Wrap(image.Timeout, err, "The body did not arrive in time.")
	case err != nil:
		return nil, image.Wrap(image.Invalid, err, "The body could not be read.")
	}
	if n := r.http.Request.Header.ContentLength(); n >= 0 && len(b) != n {
		return nil, image.Errorf(image.Invalid, "The body ended after %d of %d bytes.", len(b), n)
	}
	r.change.noteBody(b, maxJSONBody)
	return b, nil
}

// documentReader reserves the memory of a parsed document while its text arrives. A client
// that announces a large document and sends little therefore takes no memory from others.
type documentReader struct {
	io.Reader
	memory *reservation
	n      int64
}

func (d *documentReader) Read(p []byte) (int, error) {
	n, err := d.Reader.Read(p)
	d.n += int64(n)
	if more := parsedJSONFactor*d.n - d.memory.size; d.n > jsonSegmentSize && more > 0 {
		if err := d.memory.grow(more); err != nil {
			return n, err
		}
	}
	return n, err
}

// readJSONObject is readJSON for an object.
func (r *request) readJSONObject() (map[string]any, error) {
	v, err := r.readJSON()
	if err != nil {
		return nil, err
	}
	m, ok := v.(map[string]any)
	if !ok {
		return nil, image.Errorf(image.Invalid, "The body must be a JSON object.")
	}
	return m, nil
}

// readJSON parses the body. Duplicate names, invalid UTF-8, NUL characters and deep nesting are errors.
func (r *request) readJSON() (v any, err error) {
	b, err := r.readBody()
	if err != nil {
		return nil, err
	}
	if len(b) == 0 {
		return nil, image.Errorf(image.Invalid, "Body expected in request.")
	}
	if err = checkJSON(b); err == nil {
		err = json.Unmarshal(b, &v)
	}
	if errors.Is(err, image.ErrTooManyEntries) {
		return nil, err
	}
	if err != nil {
		return nil, image.Errorf(image.Invalid, "Malformed JSON in request body: %.200s.", err.Error()) // err can have long names
	}
	return v, nil
}

// checkJSON limits the nesting and the lists before the document is decoded. Deep nesting could exhaust the stack.
func checkJSON(b []byte) error {
	d := jsontext.NewDecoder(bytes.NewReader(b))
	for {
		token, err := d.ReadToken()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case d.StackDepth() > maxJSONDepth:
			return errors.New("nested too deeply")
		case token.Kind() == '"' && strings.Contains(token.String(), "\x00"):
			return errors.New("a string contains a NUL character")
		}
		if err := image.CheckEntries(d); err != nil {
			return err
		}
	}
}

const (
	// jsonSegmentSize is the memory that each response may use without a reservation.
	jsonSegmentSize = 64 << 10
	// maxJSONMemory limits the memory of all larger responses and of all large parsed requests together.
	maxJSONMemory = 64 << 20
)

// memoryLimiter limits the memory of large JSON documents, until slow clients have read their responses.
type memoryLimiter struct {
	mu       sync.Mutex
	used     int64
	projects map[string]*projectMemory
}

type projectMemory struct {
	holders int // open reservations
	used    int64
}

// reservation is the memory of one document. It is not safe for concurrent use.
type reservation struct {
	limit   *memoryLimiter
	project string
	size    int64
}

var errTooManyLargeResponses = image.Errorf(image.Unavailable, "This node is sending too many large responses. Try again later.")

// grow adds n bytes to the reservation, or returns Unavailable if too little memory is free. A project's only
// document may use all of it; several ones of a project may use half.
func (r *reservation) grow(n int64) error {
	l := r.limit
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.projects[r.project]
	others := 0
	if p != nil {
		others = p.holders
	}
	if r.size > 0 {
		others--
	}
	if l.used+n > maxJSONMemory || others > 0 && p.used+n > maxJSONMemory/2 {
		return errTooManyLargeResponses
	}
	if p == nil {
		p = &projectMemory{}
		l.projects[r.project] = p
	}
	if r.size == 0 {
		p.holders++
	}
	r.size += n
	p.used += n
	l.used += n
	return nil
}

// release ends the reservation. Further calls do nothing.
func (r *reservation) release() {
	if r.size == 0 {
		return
	}
	l := r.limit
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.projects[r.project]
	l.used -= r.size
	p.used -= r.size
	r.size = 0
	if p.holders--; p.holders == 0 {
		delete(l.projects, r.project)
	}
}

// jsonBuffer collects a response in segments. A response of several segments is streamed from the buffer.
type jsonBuffer struct {
	segments net.Buffers
	size     int
	reserved reservation
}

func (r *request) newJSONBuffer() *jsonBuffer {
	return &jsonBuffer{reserved: reservation{limit: &r.server.jsonMemory, project: r.caller.ProjectID}}
}

func (b *jsonBuffer) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		last := len(b.segments) - 1
		if last < 0 || len(b.segments[last]) == jsonSegmentSize {
			if last >= 0 {
				if err := b.reserved.grow(jsonSegmentSize); err != nil {
					return len(p) - len(rest), err
				}
			}
			b.segments = append(b.segments, nil)
			last++
		}
		n := min(len(rest), jsonSegmentSize-len(b.segments[last]))
		b.segments[last] = append(b.segments[last], rest[:n]...)
		rest = rest[n:]
	}
	b.size += len(p)
	return len(p), nil
}

// isDocument reports whether the buffer begins with a complete JSON value.
func (b *jsonBuffer) isDocument() bool {
	segments := slices.Clone(b.segments) // reading empties the list
	return jsontext.NewDecoder(&segments).SkipValue() == nil
}

// Read releases each segment to the garbage collector after it was read.
func (b *jsonBuffer) Read(p []byte) (int, error) { return b.segments.Read(p) }

// Close releases the reservation. fasthttp calls it after it has sent the response or has failed to do so.
func (b *jsonBuffer) Close() error {
	b.segments = nil
	b.reserved.release()
	return nil
}

// respondBuffer sends the content of the buffer, compressed if the client accepts that.
func (r *request) respondBuffer(code int, b *jsonBuffer) {
	b = r.compress(b)
	r.http.Response.SetStatusCode(code)
	r.http.Response.Header.SetContentType("application/json")
	if len(b.segments) == 1 {
		r.http.Response.SetBodyRaw(b.segments[0])
		return
	}
	r.http.Response.SetBodyStream(b, b.size)
}

// minCompressedSize is the size in bytes from which documents are compressed. Smaller ones fit into one packet.
const minCompressedSize = 1400

// encoder is a compressing writer that can be used again after Reset.
type encoder interface {
	io.WriteCloser
	Reset(w io.Writer)
}

// encoding is a value of Accept-Encoding with its encoders.
type encoding struct {
	name     string
	encoders *sync.Pool
}

// encodings are the supported encodings, the best first.
var encodings = []encoding{
	{"zstd", &sync.Pool{New: func() any {
		w, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(128<<10))
		if err != nil {
			panic(err) // an option is wrong
		}
		return w
	}}},
	{"gzip", &sync.Pool{New: func() any {
		w, err := gzip.NewWriterLevel(nil, gzip.BestSpeed)
		if err != nil {
			panic(err) // the level is wrong
		}
		return w
	}}},
}

// compress returns the document in an accepted encoding, and closes b; or b if it is small or memory is short.
func (r *request) compress(b *jsonBuffer) *jsonBuffer {
	if b.size < minCompressedSize {
		return b
	}
	r.http.Response.Header.Add("Vary", "Accept-Encoding")
	for _, e := range encodings {
		if !r.http.Request.Header.HasAcceptEncoding(e.name) {
			continue
		}
		compressed := r.newJSONBuffer()
		if err := e.encode(compressed, b); err != nil {
			compressed.Close()
			return b
		}
		b.Close()
		r.http.Response.Header.SetContentEncoding(e.name)
		return compressed
	}
	return b
}

func (e encoding) encode(to, from *jsonBuffer) error {
	w := e.encoders.Get().(encoder)
	defer e.encoders.Put(w)
	w.Reset(to)
	for _, segment := range from.segments {
		if _, err := w.Write(segment); err != nil {
			return err
		}
	}
	return w.Close()
}
