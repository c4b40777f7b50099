package swift

import (
	"net/http"
	"testing"

	"glimpse/backends"
	"glimpse/registry/base/secret"
)

func TestRefusedPutNamesOnlyConditionsOfTheStore(t *testing.T) {
	for _, c := range []struct {
		status int
		body   string
		token  secret.Text
		want   backends.Refusal
	}{
		{413, "Upload exceeds quota.", "", backends.RefusalFull},
		{413, "Upload exceeds quota.", "tenant", ""},
		{413, "Your request is too large.", "", ""},
		{405, "Writes are disabled for this account.", "", backends.RefusalReadOnly},
		{403, "", "", backends.RefusalReadOnly},
	} {
		s, _ := startFaultyServer(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, c.body, c.status) })
		g, err := s.ownAccount().getSession(t.Context())
		if err == nil {
			p := objectRef{account: s.ownAccount(), storage: g.storage, token: c.token}
			_, err = s.requestHeader(t.Context(), p, request{method: http.MethodPut, container: "c", object: "o"})
		}
		if err == nil || backends.RefusalOf(err) != c.want {
			t.Errorf("%d %s: %v", c.status, c.body, err)
		}
	}
}
