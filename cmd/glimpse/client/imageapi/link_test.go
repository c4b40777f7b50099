package imageapi

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestLinkBeginsWithEndpointUnlessNodesHaveAddress(t *testing.T) {
	for _, c := range []struct {
		source, answered, want string // HOST is that of the endpoint
	}{
		{"request", "http://backend", "https://HOST/image"},
		{"configured", "http://HOST", "http://HOST"},
	} {
		const rest = "/glimpse/v1/links/id/image?sig=x"
		node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Glimpse-Link-Address", c.source)
			fmt.Fprintf(w, `{"temp_url": %q}`, strings.Replace(c.answered, "HOST", r.Host, 1)+rest)
		}))
		s := &Session{Endpoint: node.URL + "/image", http: node.Client()}
		link, err := s.MakeLink(t.Context(), "id", LinkOptions{})
		want := strings.Replace(c.want, "HOST", node.Listener.Addr().String(), 1) + rest
		if err != nil || link.URL != want {
			t.Errorf("%+v: %+v, %v", c, link, err)
		}
		node.Close()
	}
}
