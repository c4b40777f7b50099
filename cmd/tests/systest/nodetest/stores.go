package nodetest

import (
	"crypto/tls"
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testkit"
)

// ComparedStore is a store with its configurations for Glance and Glimpse.
type ComparedStore struct {
	ID, Kind string
	Glance   []string                           // options of its section in the configuration of Glance
	Glimpse  []string                           // keys of its section in the configuration of Glimpse
	In       func(*testing.T) []string          // returns the names of all objects
	Pieces   func(t *testing.T, key string) int // returns the number of parts of a large object; nil: objects have one part
	Tail     string                             // part of a location after the name of the object
	Old      []LocationForm
	Age      func(t *testing.T, key string) // changes an object to the layout of the oldest locations; nil: the layout is the same
}

// LocationForm is another form of locations, from older or newer versions of Glance.
type LocationForm struct {
	From, To string // From is the current beginning of a location, To the other one
	Unread   bool   // this version of Glance can't read the form
	Short    bool   // the form has no tail
}

func glanceSwift(container string) []string {
	return []string{
		"swift_store_container=" + container, "swift_store_create_container_on_put=true",
		"swift_store_large_object_size=5", "swift_store_large_object_chunk_size=2",
	}
}

func ourSwift(container string) []string {
	return []string{"container=" + container, "create_container_on_put=true", "large_object_size=5", "large_object_chunk_size=4MiB", "location_credentials=true"}
}

// OverTLS returns a TLS proxy for the login of Swift. The login returns the unencrypted
// address of the storage.
func OverTLS(t *testing.T, login, cert, key string) string {
	to, err := url.Parse(login)
	testkit.Must(t, err)
	pair, err := tls.LoadX509KeyPair(cert, key)
	testkit.Must(t, err)
	srv := httptest.NewUnstartedServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: to.Scheme, Host: to.Host})
	}})
	srv.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	srv.StartTLS()
	t.Cleanup(srv.Close)
	return srv.URL + to.Path
}

// parts reads the number of parts from the ETag of an object in versitygw.
func parts(bucket string) func(*testing.T, string) int {
	return func(t *testing.T, key string) (n int) {
		t.Helper()
		etag := make([]byte, 100)
		k, err := syscall.Getxattr(filepath.Join(bucket, key), "user.etag", etag)
		testkit.Must(t, err)
		if _, after, ok := strings.Cut(string(etag[:k]), "-"); ok {
			_, err = fmt.Sscan(strings.Trim(after, `"`), &n)
			testkit.Must(t, err)
		}
		return n
	}
}
