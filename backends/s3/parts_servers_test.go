//go:build servers

package s3

import (
	"bytes"
	"net/http"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
)

// The server gets the second part before it has answered the first one.
func TestPartsAreSentAtTheSameTime(t *testing.T) {
	second := make(chan struct{})
	c := startProxy(t, startGateway(t), func(_ http.ResponseWriter, r *http.Request, _ http.Handler) bool {
		switch r.URL.Query().Get("partNumber") {
		case "1":
			<-second
		case "2":
			close(second)
		}
		return false
	})
	s := openStore(t, c)
	data := backendtest.MakeData(2*MinPart + 1000)
	w := createObject(t, t.Context(), s, "k", int64(len(data)))
	one, two, three := w.StartPart(data[:MinPart]), w.StartPart(data[MinPart:2*MinPart]), w.StartPart(data[2*MinPart:])
	for _, wait := range []func() error{three, two, one} {
		testkit.Must(t, wait())
	}
	at, err := w.Commit(t.Context())
	testkit.Must(t, err)
	if got, err := read(t.Context(), s, at, "", 0, -1); err != nil || !bytes.Equal(got, data) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}
