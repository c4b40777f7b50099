package doctor

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/sending/direct"
)

// The cloud has no image. One node delivers only small answers, and the other one no certificate.
func TestHypervisorFindsLostLargePackets(t *testing.T) {
	t.Parallel()
	plain := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Glimpse-Node", "n1")
		w.Write([]byte("{}"))
		if r.URL.Path == "/v2/schemas/images" {
			<-r.Context().Done()
		}
	}))
	defer plain.Close()
	secure, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer secure.Close()
	targets := []direct.PreviewTarget{{ID: "n1", Endpoint: plain.URL}, {ID: "n2", Endpoint: "https://" + secure.Addr().String()}}
	balancer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(direct.Preview{Enabled: true, Targets: targets})
	}))
	defer balancer.Close()
	file := filepath.Join(t.TempDir(), "nova.conf")
	testkit.Must(t, os.WriteFile(file, []byte("[glance]\nendpoint_override = "+balancer.URL), 0o600))
	found := ExamineHypervisor(t.Context(), file).Findings
	if len(found) != 2 || found[0].Subject != "packets_lost" || found[1].Subject != "packets_lost" {
		t.Errorf("%+v", found)
	}
}
