//go:build servers

package node

import (
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/proxy/operations"
	"glimpse/registry"
)

// request sends a request to the Image API, and returns the answer's body.
func (r *testNode) request(method, path, kind, body string, want int) string {
	r.t.Helper()
	req, err := http.NewRequestWithContext(r.t.Context(), method, "http://"+r.api.Addr().String()+path, strings.NewReader(body))
	testkit.Must(r.t, err)
	req.Header.Set("Content-Type", kind)
	resp, err := http.DefaultClient.Do(req)
	testkit.Must(r.t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != want {
		r.t.Fatalf("%s %s: %d, want %d, %v: %s", method, path, resp.StatusCode, want, err, b)
	}
	return string(b)
}

func (r *testNode) upload(data string) (id string) {
	r.t.Helper()
	var m struct{ ID string }
	testkit.Must(r.t, json.Unmarshal([]byte(r.request("POST", "/v2/images", "application/json", `{"disk_format": "raw", "container_format": "bare"}`, 201)), &m))
	r.request("PUT", "/v2/images/"+m.ID+"/file", "application/octet-stream", data, 204)
	return m.ID
}

// verifyInStore reads an image from its store, past the cache, and compares it with its digests.
func (r *testNode) verifyInStore(id string) operations.Verdict {
	r.t.Helper()
	m, err := r.reaper.Uploads.(registry.Registry).Get(r.t.Context(), id)
	testkit.Must(r.t, err)
	v, err := r.reaper.Deleter.(*operations.Service).Verify(r.t.Context(), m, m.Locations[0], nil)
	testkit.Must(r.t, err)
	return v
}

// After the secret has changed on the server and in the configuration, images whose
// locations hold the former one are read and deleted. Bytes of an image that was
// deleted between the two changes go as soon as the server accepts the node again.
func TestStoreUsesNewSecretAfterReload(t *testing.T) {
	server := testenv.NewVersitygw(t)
	file := filepath.Join(t.TempDir(), "glimpse.yaml")
	configure := func() {
		t.Helper()
		text := `{default_store: s3, stores: {s3: {type: s3, endpoint: "` + server.URL + `", bucket: images, create_bucket: true, part_size: 8MiB, conditional_writes: on, access_key: ` +
			server.Access + `, secret_key: "` + server.Secret + `"}}}`
		testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
	}
	configure()
	log, requests := new(testkit.Log), make(chan struct{}, 1)
	level := new(slog.LevelVar)
	r := &reloadableNode{requests: requests, level: level, log: log}
	r.testNode = startReloadable(t, slog.New(slog.NewTextHandler(log, nil)), file, []string{"cache.memory.size=128MiB"}, Reload{Requests: requests, Level: level})
	image, between := r.upload("older image"), r.upload("deleted in between")

	server.ChangeSecret(t, "another/secret")
	r.request("DELETE", "/v2/images/"+between, "", "", 204)
	if _, err := r.reaper.RunOnce(t.Context()); err == nil {
		t.Error("the server takes the former secret")
	}
	configure()
	r.reload(t)

	if got := r.verifyInStore(image); !got.Good() || got.Bytes != int64(len("older image")) {
		t.Errorf("got %+v", got)
	}
	r.request("DELETE", "/v2/images/"+image, "", "", 204)
	if _, err := r.reaper.RunOnce(t.Context()); err != nil {
		t.Error(err)
	}
	for _, id := range []string{image, between} {
		if left, err := filepath.Glob(filepath.Join(server.Data, "images", id+"*")); err != nil || len(left) > 0 {
			t.Errorf("the bytes of image %s are left: %v %v", id, left, err)
		}
	}
}
