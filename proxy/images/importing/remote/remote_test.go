package remote

import (
	"bytes"
	"crypto/md5"
	"crypto/sha512"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"glimpse/proxy/access/identity"
	"glimpse/proxy/images/importing/fetch"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	id    = "5f2e4a8c-0000-4000-8000-000000000000"
	token = "users-token"
)

// newRegion returns a server that is both Keystone and the Image API of the region two. The test
// can change the record and the data.
func newRegion(t *testing.T, record map[string]any, data []byte) *Source {
	t.Helper()
	mux := http.NewServeMux()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Auth-Token") != token {
			http.Error(w, "the body repeats "+r.Header.Get("X-Auth-Token"), http.StatusUnauthorized)
			return
		}
		mux.ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	mux.HandleFunc("GET /v3/auth/catalog", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"catalog": [{"type": "image", "endpoints": [{"interface": "public", "region": "one", "url": "http://127.0.0.1:1"},
			{"interface": "public", "region": "two", "url": "%[1]s/image/v2/"}, {"interface": "internal", "region": "two", "url": "http://127.0.0.1:1"}]}]}`, s.URL)
	})
	mux.HandleFunc("GET /image/v2/images/"+id, func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(record) })
	mux.HandleFunc("GET /image/v2/images/"+id+"/file", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(data) })
	client := s.Client()
	return &Source{
		HTTP: client, Data: fetch.NewTrusted(client.Transport, fetch.Limits{RetryDelay: 1}), Catalog: identity.Catalog{HTTP: client, AuthURL: s.URL},
		Prefixes: []string{"hw_", "os_", "glimpse_"},
	}
}

func newRecord(data []byte) map[string]any {
	sum, md := sha512.Sum512(data), md5.Sum(data)
	return map[string]any{
		"status": "active", "size": len(data), "disk_format": "qcow2", "container_format": "bare", "os_hash_algo": "sha512", "os_hash_value": hex.EncodeToString(sum[:]),
		"checksum": hex.EncodeToString(md[:]), "os_hidden": false, "os_distro": "debian", "hw_disk_bus": "scsi", "os_glance_import_task": "x", "hw_null": nil, "name": "x", "other": "x", "Size": "20 GB",
		"glimpse_expected_hash": "x", "os_glance_verified_hash": "x",
	}
}

func open(t *testing.T, s *Source, token secret.Text, region, iface, id string) ([]byte, Image, error) {
	t.Helper()
	m, err := s.Open(t.Context(), token, region, iface, id)
	if err != nil {
		return nil, m, err
	}
	defer m.Body.Close()
	b, err := io.ReadAll(m.Body)
	return b, m, err
}

func TestImageOfOtherRegionHasItsProperties(t *testing.T) {
	data := bytes.Repeat([]byte("data"), 100_000)
	got, m, err := open(t, newRegion(t, newRecord(data), data), token, "Two", "", id)
	if err != nil || !bytes.Equal(got, data) {
		t.Fatalf("%d bytes, %v", len(got), err)
	}
	if m.DiskFormat != "qcow2" || m.ContainerFormat != "bare" || m.Size != int64(len(data)) || !maps.Equal(m.Properties, map[string]string{"os_distro": "debian", "hw_disk_bus": "scsi"}) {
		t.Errorf("%+v", m)
	}
}

func TestWrongDataIsRefused(t *testing.T) {
	data := []byte("the data")
	for name, c := range map[string]struct {
		change map[string]any
		data   string
		want   string // "": accepted
	}{
		"right hash":           {nil, "the data", ""},
		"other data":           {nil, "the bata", "does not match the hash"},
		"longer":               {nil, "the data.", "does not have the size"},
		"shorter":              {nil, "the dat", "does not have the size"},
		"wrong checksum":       {map[string]any{"os_hash_value": nil}, "the bata", "does not match the hash"},
		"unknown algorithm":    {map[string]any{"os_hash_algo": "sha3"}, "the data", ""},
		"only the size":        {map[string]any{"os_hash_value": nil, "checksum": nil}, "the bata", ""},
		"not active":           {map[string]any{"status": "queued"}, "the data", "must be active"},
		"no size":              {map[string]any{"size": nil}, "the data", "no size"},
		"size of another type": {map[string]any{"size": "x"}, "the data", "not valid"},
	} {
		record := newRecord(data)
		maps.Copy(record, c.change)
		_, _, err := open(t, newRegion(t, record, []byte(c.data)), token, "two", "public", id)
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestErrorsNameTheProblemAndNoToken(t *testing.T) {
	data := []byte("the data")
	s := newRegion(t, newRecord(data), data)
	for _, c := range []struct {
		token             secret.Text
		region, iface, id string
		kind              image.Kind
	}{
		{"", "two", "", id, image.Unauthenticated},
		{"secret-token", "two", "", id, image.Unavailable},
		{token, "three", "", id, image.Invalid},
		{token, "two", "admin", id, image.Invalid},
		{token, "two", "internal", id, image.Unavailable},
		{token, "two", "", "5f2e4a8c-0000-4000-8000-000000000001", image.Invalid},
		{token, "two", "", "../../v3/auth/catalog", image.Invalid},
	} {
		_, _, err := open(t, s, c.token, c.region, c.iface, c.id)
		if err == nil || image.KindOf(err) != c.kind || strings.Contains(err.Error(), "-token") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
