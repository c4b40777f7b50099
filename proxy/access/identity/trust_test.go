package identity

import (
	"net/http"
	"testing"

	"glimpse/bench/testkit"
)

func TestTransportChecksCertificates(t *testing.T) {
	testkit.CheckServerTrust(t, func(url, caFile string, insecure bool) error {
		transport, err := NewTransport(KeystoneConfig{CAFile: caFile, Insecure: insecure})
		testkit.Must(t, err)
		defer transport.CloseIdleConnections()
		_, err = (&http.Client{Transport: transport}).Head(url)
		return err
	})
	if _, err := NewTransport(KeystoneConfig{CAFile: "missing"}); err == nil {
		t.Error("a missing CA file is accepted")
	}
}
