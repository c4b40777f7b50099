package commands

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestServerWithoutLengthNeedsHash(t *testing.T) {
	s := startTestNode(t, "import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]")
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Transfer-Encoding", "identity") // the end of the connection ends the body
		_, _ = io.WriteString(w, r.URL.RawQuery)
	}))
	defer mirror.Close()
	hash := fmt.Sprintf("%x", sha256.Sum256([]byte("disk")))
	for _, name := range []string{"/for-the-service.raw", "/for-the-client"} {
		push := "push -q --from " + mirror.URL + name
		s.user(push+"?disk", 1, "neither the size nor the end")
		s.user(push+"?dis --checksum "+hash, 5, hash)
		s.user(push+"?disk --checksum "+hash, 0)
		s.user(push+"?disk --checksums "+mirror.URL+"/SUMS?"+hash, 0)
	}
}
