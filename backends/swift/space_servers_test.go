//go:build servers

package swift

import (
	"errors"
	"net/http"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestQuotaIsTheSpaceOfTheStore(t *testing.T) {
	s := openStoreWithContainer(t, config(v1(testenv.Swift(t))))
	if _, _, err := s.Space(t.Context()); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("without a quota: %v", err)
	}
	backendtest.PutObject(t, s, "fits", make([]byte, 400), 400)
	_, err := s.retryRequest(t.Context(), objectRef{account: s.ownAccount()}, request{
		method: http.MethodPost, container: s.config.Container, header: map[string]string{"X-Container-Meta-Quota-Bytes": "1000"},
	})
	testkit.Must(t, err)
	testkit.WaitUntil(t, "600 of 1000 bytes are free", func() bool {
		free, total, err := s.Space(t.Context())
		testkit.Must(t, err)
		return free == 600 && total == 1000
	})
	w, err := s.Create(t.Context(), "exceeds", part)
	testkit.Must(t, err)
	if _, err := w.Write(make([]byte, part)); backends.RefusalOf(err) != backends.RefusalFull {
		t.Errorf("got %v", err)
	}
	testkit.Must(t, w.Cancel())
}
