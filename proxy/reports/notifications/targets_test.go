package notifications

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

func newEvents(from, to int) (all []registry.Event) {
	for i := from; i < to; i++ {
		all = append(all, registry.Event{ID: fmt.Sprintf("0-%d", i), Type: "image.update", Priority: "INFO", Subject: "s", Time: time.Unix(1, 5000), Payload: []byte(`{"size": 1}`)})
	}
	return all
}

func TestMessageHasTheFormatOfOslo(t *testing.T) {
	b, err := encodeOslo(newEvents(0, 1)[0], "image.test")
	testkit.Must(t, err)
	var envelope map[string]string
	testkit.Must(t, json.Unmarshal(b, &envelope))
	want := `{"_unique_id":"00","event_type":"image.update","message_id":"0-0","payload":{"size":1},"priority":"INFO","publisher_id":"image.test","timestamp":"1970-01-01 00:00:01.000005"}`
	if envelope["oslo.version"] != "2.0" || envelope["oslo.message"] != want {
		t.Errorf("got %s", b)
	}
}

func TestWebhookReceivesCloudEvents(t *testing.T) {
	var got []string
	answers := []int{200, 422, 500, 204, 204}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		got = append(got, string(b))
		if r.Header.Get("Authorization") != "Bearer secret" || !strings.HasPrefix(r.Header.Get("Content-Type"), "application/cloudevents+json") {
			t.Errorf("headers %v", r.Header)
		}
		w.WriteHeader(answers[len(got)-1])
	}))
	defer server.Close()
	w := &Webhook{URL: secret.Text(server.URL), Token: "secret", Source: "image.test", HTTP: &http.Client{}}
	defer w.Close()
	events := newEvents(0, 4)
	done, skipped, err := w.Deliver(t.Context(), events)
	if done != 2 || skipped != 1 || err == nil {
		t.Errorf("%d accepted, %d of them skipped, %v", done, skipped, err)
	}
	if done, _, err := w.Deliver(t.Context(), events[done:]); done != 2 || err != nil {
		t.Errorf("%d accepted, %v", done, err)
	}
	want := `{"data":{"size":1},"datacontenttype":"application/json","id":"0-0","priority":"INFO","source":"image.test","specversion":"1.0","subject":"s","time":"1970-01-01T00:00:01.000005Z","type":"org.openstack.image.update"}`
	if got[0] != want {
		t.Errorf("got %s", got[0])
	}
}

// A message that the broker refuses because of its size would hold up all later events.
func TestEventHasNoLargeProperties(t *testing.T) {
	m := image.Image{ID: "i", Properties: map[string]string{"a": strings.Repeat("\"", 40<<10)}}
	if e := (Source{}).ImageChanged(nil, m); !strings.Contains(string(e[0].Payload), `"properties":{"a":`) {
		t.Errorf("got %.1000s", e[0].Payload)
	}
	m.Properties["b"] = m.Properties["a"]
	if e := (Source{}).ImageChanged(nil, m); !strings.Contains(string(e[0].Payload), `"properties":{}`) {
		t.Errorf("got %d bytes", len(e[0].Payload))
	}
}

// hangingBroker accepts a connection, but answers nothing else. It calls reached when a client
// opens a channel. secure can be nil.
func hangingBroker(t *testing.T, secure *tls.Config, reached func()) (address string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	if secure != nil {
		ln = tls.NewListener(ln, secure)
	}
	var server sync.WaitGroup
	server.Go(func() {
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		for _, method := range []string{
			"\x00\x0a\x00\x0a\x00\x09\x00\x00\x00\x00\x00\x00\x00\x05PLAIN\x00\x00\x00\x05en_US", // connection.start
			"\x00\x0a\x00\x1e\x00\x0a\x00\x02\x00\x00\x00\x00",                                   // connection.tune
			"\x00\x0a\x00\x29\x00", // connection.open-ok
		} {
			_, _ = fmt.Fprintf(conn, "\x01\x00\x00\x00\x00\x00%c%s\xce", len(method), method)
		}
		var received []byte
		for b := make([]byte, 4096); ; {
			n, err := conn.Read(b)
			if err != nil {
				return
			}
			if received = append(received, b[:n]...); bytes.Contains(received, []byte("\x00\x14\x00\x0a")) { // channel.open
				reached()
			}
		}
	})
	t.Cleanup(func() { _ = ln.Close(); server.Wait() })
	return ln.Addr().String()
}

func TestDeliveryEndsWithItsContextIfTheBrokerHangs(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	r, err := NewRabbitMQ(RabbitMQConfig{TransportURL: secret.Text("rabbit://" + hangingBroker(t, nil, cancel)), Topics: []string{"n"}})
	testkit.Must(t, err)
	ended := make(chan error, 1)
	go func() {
		_, _, err := r.Deliver(ctx, newEvents(0, 1))
		ended <- err
	}()
	select {
	case err := <-ended:
		if err == nil || ctx.Err() == nil {
			t.Errorf("got %v before the channel was opened", err)
		}
	case <-time.After(20 * time.Second):
		t.Fatal("the delivery does not end")
	}
}

func TestEachBrokerIsVerifiedUnderItsOwnName(t *testing.T) {
	ca, trusted := testkit.SelfSigned(t, "ca", testkit.AsCA), x509.NewCertPool()
	trusted.AppendCertsFromPEM(ca.Cert)
	first, reachFirst := context.WithCancel(t.Context())
	second, reachSecond := context.WithCancel(t.Context())
	byName := ca.Issue("second", func(c *x509.Certificate) { c.IPAddresses, c.DNSNames = nil, []string{"localhost"} })
	url := "rabbit://" + hangingBroker(t, ca.Issue("first").TLS(), reachFirst) + "," +
		strings.Replace(hangingBroker(t, byName.TLS(), reachSecond), "127.0.0.1", "localhost", 1)
	r, err := NewRabbitMQ(RabbitMQConfig{TransportURL: secret.Text(url), Topics: []string{"n"}, TLS: &tls.Config{RootCAs: trusted}})
	testkit.Must(t, err)
	for i, ctx := range []context.Context{first, second} {
		if _, _, err := r.Deliver(ctx, newEvents(0, 1)); ctx.Err() == nil {
			t.Errorf("no login at broker %d: %v", i+1, err)
		}
	}
}

func TestCheckNamesEachBrokerThatFails(t *testing.T) {
	r, err := NewRabbitMQ(RabbitMQConfig{TransportURL: "rabbit://127.0.0.1:1,127.0.0.1:2/"})
	testkit.Must(t, err)
	if text := fmt.Sprint(r.CheckConnection(t.Context())); !strings.HasPrefix(text, "127.0.0.1:1: ") ||
		!strings.Contains(text, "; 127.0.0.1:2: ") {
		t.Error(text)
	}
}

func TestErrorsDoNotContainPasswords(t *testing.T) {
	for _, url := range []string{"rabbit://u:hunter2@", "amqp://u:hunter2@h", "rabbit://u:hunter2@h:x/", "rabbit://u:hunter2@h?ssl=1", "hunter2"} {
		if err := CheckTransportURL(secret.Text(url)); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", url, err)
		}
	}
	w := &Webhook{URL: "http://u:hunter2@127.0.0.1:1/", HTTP: &http.Client{}}
	if _, _, err := w.Deliver(t.Context(), newEvents(0, 1)); err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v", err)
	}
}

// The results are those of oslo.messaging.
func TestTransportURLOfGlance(t *testing.T) {
	for url, want := range map[string]string{
		"rabbit://a:p%40ss@h1:5000,b:q@h2/prod": "[{h1:5000 a p@ss} {h2:5671 b q}] prod",
		"rabbit://user:Xy^9k@h/":                "[{h:5671 user Xy^9k}] /",
		`rabbit://u:5%x {a}"b|@h:1//glance`:     `[{h:1 u 5%x {a}"b|}] /glance`,
		"rabbit://u:a:b@c@[fd00::1]:9/v%2Fw":    "[{[fd00::1]:9 u a:b@c}] v/w",
		"rabbit://fd00::1,,h:":                  "[{[fd00::1]:5671 guest guest} {h:5671 guest guest}] /",
	} {
		all, vhost, err := parseTransportURL(secret.Text(url), true)
		if got := fmt.Sprint(all, " ", vhost); err != nil || got != want {
			t.Errorf("%s: got %s, %v", url, got, err)
		}
	}
	if err := CheckTransportURL("rabbit://u:a/b@h/"); err == nil || !strings.Contains(err.Error(), "%2F") {
		t.Errorf("a slash in a password: %v", err)
	}
}

func FuzzTransportURL(f *testing.F) {
	f.Add("rabbit://a:p%40ss@h1:5000,b:q@[::1]/prod")
	f.Fuzz(func(t *testing.T, url string) {
		all, vhost, err := parseTransportURL(secret.Text(url), false)
		if err == nil && (len(all) == 0 || vhost == "") {
			t.Errorf("%q has no server", url)
		}
		for _, b := range all {
			if host, port, err := net.SplitHostPort(b.address); err != nil || host == "" || port == "" {
				t.Errorf("%q: the address is %q", url, b.address)
			}
		}
	})
}
