package signature

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"uuid"

	"glimpse/registry/base/secret"
)

func TestKeyWithConsumersStays(t *testing.T) {
	for consumers, want := range map[string]int{`[]`: 1, `[{"service": "cinder"}]`: 0} {
		deleted := 0
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Header.Get("X-Auth-Token") != "users-token" || r.URL.Path != "/v1/secrets/"+certificateID:
				w.WriteHeader(http.StatusForbidden)
			case r.Method == http.MethodDelete:
				deleted++
				w.WriteHeader(http.StatusNoContent)
			case r.Header.Get("OpenStack-API-Version") != "key-manager 1.1":
				fmt.Fprint(w, `{}`)
			default:
				fmt.Fprintf(w, `{"consumers": %s}`, consumers)
			}
		}))
		b := Barbican{HTTP: s.Client(), Endpoint: s.URL}
		err := b.DeleteKey(t.Context(), uuid.MustParse(certificateID), "users-token")
		if deleted != want || (err == nil) != (want == 1) {
			t.Errorf("consumers %s: %d keys deleted, %v", consumers, deleted, err)
		}
		if b.DeleteKey(t.Context(), uuid.MustParse(certificateID), secret.Text("other")) == nil {
			t.Error("another token")
		}
		s.Close()
	}
}
