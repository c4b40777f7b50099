package notifications

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/secret"
)

const webhookTimeout = 10 * time.Second

// Webhook sends events to an HTTP server as CloudEvents 1.0, one in each request.
type Webhook struct {
	URL    secret.Text
	Token  secret.Text // sent as a bearer token; "": none
	Source string      // identifies this service
	HTTP   *http.Client
}

// Name implements Target.
func (*Webhook) Name() string { return "webhook" }

// Close implements Target.
func (w *Webhook) Close() { w.HTTP.CloseIdleConnections() }

// Deliver implements Target. A status of 2xx accepts an event; 400, 413, 415 and 422 refuse it for ever.
func (w *Webhook) Deliver(ctx context.Context, events []registry.Event) (done, skipped int, err error) {
	for _, e := range events {
		code, err := w.post(ctx, e)
		switch {
		case err != nil:
			return done, skipped, err
		case code/100 == 2:
		case code == http.StatusBadRequest, code == http.StatusRequestEntityTooLarge, code == http.StatusUnsupportedMediaType, code == http.StatusUnprocessableEntity:
			skipped++
		default:
			return done, skipped, statusError(code)
		}
		done++
	}
	return done, skipped, nil
}

type statusError int

func (e statusError) Error() string { return fmt.Sprintf("the server answers %d", int(e)) }

// mayConcernOneEvent is false if the server is away or overloaded.
func mayConcernOneEvent(err error) bool {
	code, ok := errors.AsType[statusError](err)
	return ok && code != http.StatusTooManyRequests && code < http.StatusBadGateway || errors.Is(err, errQueueRefused)
}

func (w *Webhook) post(ctx context.Context, e registry.Event) (code int, err error) {
	ctx, cancel := context.WithTimeout(ctx, webhookTimeout)
	defer cancel()
	body, err := encodeCloudEvent(e, w.Source)
	if err != nil {
		return 0, err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, w.URL.Reveal(), bytes.NewReader(body))
	if err != nil {
		return 0, errors.New("the URL is invalid") // the error would contain the URL
	}
	r.Header.Set("Content-Type", "application/cloudevents+json; charset=utf-8")
	if w.Token != "" {
		r.Header.Set("Authorization", "Bearer "+w.Token.Reveal())
	}
	resp, err := w.HTTP.Do(r)
	if err != nil {
		if outer, ok := errors.AsType[*url.Error](err); ok { // it contains the URL, which may hold a password
			err = outer.Err
		}
		return 0, err
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 64<<10)) // so that the connection can be used again
	return resp.StatusCode, nil
}

// encodeCloudEvent returns an event in the JSON format of CloudEvents.
func encodeCloudEvent(e registry.Event, source string) ([]byte, error) {
	return json.Marshal(object{
		"specversion": "1.0", "id": e.ID, "source": source, "type": "org.openstack." + e.Type, "subject": e.Subject,
		"time": e.Time.UTC().Format(time.RFC3339Nano), "datacontenttype": "application/json", "priority": e.Priority, "data": json.RawMessage(e.Payload),
	})
}
