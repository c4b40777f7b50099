//go:build servers

package faulttest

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
	"time"

	"glimpse/cmd/tests/systest/nodetest"
)

// SickPatience is the time after which a wait counts as endless. The workload sick of bench measures the speed.
const SickPatience = 150 * time.Second

// SickImage is an image with the data that a download must return.
type SickImage struct {
	ID   string
	Data []byte
}

// SickClient sends requests that may fail. It never repeats a request, and waits at most for SickPatience.
type SickClient struct {
	Name, Base string
	Client     *http.Client
}

// AnswerError is an answer with a status of 300 or more.
type AnswerError struct {
	Code int
	Text string
}

// Error returns the status and the beginning of the body.
func (e AnswerError) Error() string { return fmt.Sprintf("status %d: %.200q", e.Code, e.Text) }

// HasStatus reports whether err is an AnswerError with one of the codes.
func HasStatus(err error, codes ...int) bool {
	answer, ok := errors.AsType[AnswerError](err)
	return ok && slices.Contains(codes, answer.Code)
}

// ErrCutBody means that a download began well, and ended before its last byte.
var ErrCutBody = errors.New("the node has cut the download")

func (c SickClient) open(ctx context.Context, token, method, path string, body []byte, headers ...string) (io.ReadCloser, error) {
	r, err := http.NewRequestWithContext(ctx, method, c.Base+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	nodetest.API{Token: token}.Sign(r, headers...)
	resp, err := c.Client.Do(r)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= 300 {
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return nil, AnswerError{resp.StatusCode, string(text)}
	}
	return resp.Body, nil
}

// Call sends a request, and returns the body of the answer.
func (c SickClient) Call(ctx context.Context, token, method, path string, body []byte, headers ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, SickPatience)
	defer cancel()
	answer, err := c.open(ctx, token, method, path, body, headers...)
	if err != nil {
		return nil, err
	}
	defer answer.Close()
	return io.ReadAll(answer)
}

// Upload creates an image. If only the transfer of the data fails, the result has the id.
func (c SickClient) Upload(ctx context.Context, token, store string, data []byte) (SickImage, error) {
	text, err := c.Call(ctx, token, "POST", "/v2/images", []byte(`{"disk_format": "raw", "container_format": "bare"}`), "Content-Type", "application/json")
	var record struct{ ID string }
	if err == nil {
		err = json.Unmarshal(text, &record)
	}
	if err == nil {
		_, err = c.Call(ctx, token, "PUT", "/v2/images/"+record.ID+"/file", data, "Content-Type", "application/octet-stream", "X-Image-Meta-Store", store)
	}
	return SickImage{record.ID, data}, err
}

// Download compares an image with its data.
func (c SickClient) Download(ctx context.Context, token string, image SickImage) error {
	return c.DownloadWithPause(ctx, token, image, func() {})
}

// DownloadWithPause compares an image with its data, and calls pause in its second chunk.
func (c SickClient) DownloadWithPause(ctx context.Context, token string, image SickImage, pause func()) error {
	ctx, cancel := context.WithTimeout(ctx, SickPatience)
	defer cancel()
	body, err := c.open(ctx, token, "GET", "/v2/images/"+image.ID+"/file", nil)
	if err != nil {
		return err
	}
	defer body.Close()
	pause = sync.OnceFunc(pause)
	for buf, at := make([]byte, 256<<10), 0; ; {
		n, err := body.Read(buf)
		if !bytes.HasPrefix(image.Data[at:], buf[:n]) {
			return fmt.Errorf("wrong data after %d bytes", at)
		}
		switch at += n; {
		case err == io.EOF && at == len(image.Data):
			return nil
		case err == io.EOF, err != nil && ctx.Err() != nil:
			return fmt.Errorf("after %d bytes: %w", at, err)
		case err != nil:
			return fmt.Errorf("%w after %d bytes", ErrCutBody, at)
		case at > 5<<20:
			pause()
		}
	}
}
