//go:build servers

package systest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// sickPatience is the time after which a wait counts as endless. The workload sick of bench measures the speed.
const sickPatience = 150 * time.Second

const (
	smallImages      = 30 // each node almost certainly owns some of them
	smallImageSize   = 40 << 10
	runningImageSize = 28 << 20 // more than a paused download has fetched
	largeImageSize   = 65 << 20 // two extents
)

type sickImage struct {
	id   string
	data []byte
}

// sickImages are the images of a cell.
type sickImages struct {
	inUse          sickImage   // each node has sent it before the fault
	running, large sickImage   // the fault begins during the download of the first one
	first, later   []sickImage // small ones, for the time before and after the nodes have noticed the fault
	otherStore     []sickImage
}

// largeImageData is the same for all cells, which saves memory.
var largeImageData = sync.OnceValue(func() []byte { return testkit.Bytes(largeImageSize) })

func addSickImages(t *testing.T, small int, add func(data []byte) (sickImage, error)) sickImages {
	contents := [][]byte{largeImageData()[1:runningImageSize], largeImageData()}
	for i := range small + 1 {
		contents = append(contents, testkit.Bytes(smallImageSize+i)) // the names on the web server contain the size
	}
	var all []sickImage
	for _, data := range contents {
		image, err := add(data)
		testkit.Must(t, err)
		all = append(all, image)
	}
	return sickImages{running: all[0], large: all[1], inUse: all[2], first: all[3 : 3+small/2], later: all[3+small/2:]}
}

// sickUpstream is the Image service in registry.url. Cells share it, because faults affect only the links to it.
type sickUpstream struct {
	url      string
	keystone *testenv.KeystoneServer // may be nil
	images   sickImages
}

// newSickUpstream returns nil if the nodes of a mode have a database.
func newSickUpstream(t *testing.T, mode sickMode) *sickUpstream {
	u, token, count := &sickUpstream{}, "", smallImages
	switch mode {
	case withDatabase:
		return nil
	case withGlimpse:
		u.url = testenv.Glimpse(t).URL("")
	case withGlance:
		g := newUpstreamGlance(t)
		u.url, u.keystone, token = "http://"+g.glance, g.keystone, g.keystone.Token(t, "demo", "demopw", "demo")
		count = 6 // with more requests at once, a Glance on a busy machine seems silent
	}
	client := sickClient{"upstream", u.url, http.DefaultClient}
	u.images = addSickImages(t, count, func(data []byte) (sickImage, error) { return client.upload(t.Context(), token, "main", data) })
	return u
}

// sickClient sends requests that may fail. It never repeats a request, and waits at most for sickPatience.
type sickClient struct {
	name, base string
	client     *http.Client
}

// answerError is an answer with a status of 300 or more.
type answerError struct {
	code int
	text string
}

func (e answerError) Error() string { return fmt.Sprintf("status %d: %.200q", e.code, e.text) }

func hasStatus(err error, codes ...int) bool {
	answer, ok := errors.AsType[answerError](err)
	return ok && slices.Contains(codes, answer.code)
}

var errCutBody = errors.New("the node has cut the download")

// isClearFailure reports whether a client knows that it must repeat the download.
func isClearFailure(err error) bool { return hasStatus(err, 503) || errors.Is(err, errCutBody) }

func (c sickClient) open(ctx context.Context, token, method, path string, body []byte, headers ...string) (io.ReadCloser, error) {
	r, err := http.NewRequestWithContext(ctx, method, c.base+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	api{token: token}.sign(r, headers...)
	resp, err := c.client.Do(r)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= 300 {
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return nil, answerError{resp.StatusCode, string(text)}
	}
	return resp.Body, nil
}

func (c sickClient) call(ctx context.Context, token, method, path string, body []byte, headers ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, sickPatience)
	defer cancel()
	answer, err := c.open(ctx, token, method, path, body, headers...)
	if err != nil {
		return nil, err
	}
	defer answer.Close()
	return io.ReadAll(answer)
}

// upload creates an image. If only the transfer of the data fails, the result has the id.
func (c sickClient) upload(ctx context.Context, token, store string, data []byte) (sickImage, error) {
	text, err := c.call(ctx, token, "POST", "/v2/images", []byte(`{"disk_format": "raw", "container_format": "bare"}`), "Content-Type", "application/json")
	var record struct{ ID string }
	if err == nil {
		err = json.Unmarshal(text, &record)
	}
	if err == nil {
		_, err = c.call(ctx, token, "PUT", "/v2/images/"+record.ID+"/file", data, "Content-Type", "application/octet-stream", "X-Image-Meta-Store", store)
	}
	return sickImage{record.ID, data}, err
}

func (c sickClient) download(ctx context.Context, token string, image sickImage) error {
	return c.downloadWithPause(ctx, token, image, func() {})
}

// downloadWithPause compares an image with its data, and calls pause in its second chunk.
func (c sickClient) downloadWithPause(ctx context.Context, token string, image sickImage, pause func()) error {
	ctx, cancel := context.WithTimeout(ctx, sickPatience)
	defer cancel()
	body, err := c.open(ctx, token, "GET", "/v2/images/"+image.id+"/file", nil)
	if err != nil {
		return err
	}
	defer body.Close()
	pause = sync.OnceFunc(pause)
	for buf, at := make([]byte, 256<<10), 0; ; {
		n, err := body.Read(buf)
		if !bytes.HasPrefix(image.data[at:], buf[:n]) {
			return fmt.Errorf("wrong data after %d bytes", at)
		}
		switch at += n; {
		case err == io.EOF && at == len(image.data):
			return nil
		case err == io.EOF, err != nil && ctx.Err() != nil:
			return fmt.Errorf("after %d bytes: %w", at, err)
		case err != nil:
			return fmt.Errorf("%w after %d bytes", errCutBody, at)
		case at > 5<<20:
			pause()
		}
	}
}
