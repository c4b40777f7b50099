package opsapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestEndOfTunnelNeedsNoCertificate(t *testing.T) {
	answer := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("[]")) })
	ask := func(address string) error {
		c, err := NewRemoteClient(address, Credentials{})
		if err == nil {
			defer c.Close()
			_, err = c.Services(t.Context())
		}
		return err
	}
	plain, secure := httptest.NewServer(answer), httptest.NewTLSServer(answer)
	defer secure.Close()
	address := plain.Listener.Addr().String()
	testkit.Must(t, ask(address))
	testkit.Must(t, ask(strings.Replace(address, "127.0.0.1", "localhost", 1)))
	plain.Close()
	for at, want := range map[string]string{address: "no node answers at " + address, secure.Listener.Addr().String(): "--client-cert"} {
		if err := ask(at); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", at, err)
		}
	}
	if _, err := NewRemoteClient("192.0.2.1:9295", Credentials{}); err == nil {
		t.Error("a client without a certificate would connect to another machine")
	}
}
