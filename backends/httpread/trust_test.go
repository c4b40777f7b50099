package httpread

import (
	"net/http"
	"testing"

	"glimpse/bench/testkit"
)

func TestTransportChecksCertificates(t *testing.T) {
	testkit.CheckServerTrust(t, func(url, caFile string, insecure bool) error {
		transport, err := NewTransport(TransportConfig{CAFile: caFile, Insecure: insecure}, NewGuard("127.0.0.1"))
		testkit.Must(t, err)
		defer transport.CloseIdleConnections()
		_, err = (&http.Client{Transport: transport}).Head(url)
		return err
	})
	if _, err := NewTransport(TransportConfig{CAFile: "missing"}, NewGuard()); err == nil {
		t.Error("a missing CA file is accepted")
	}
}
