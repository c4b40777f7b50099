//go:build servers

package node

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/operations"
	"glimpse/registry"
)

// verifyInStore reads an image from its store, past the cache, and compares it with its digests.
func (r *testNode) verifyInStore(id string) operations.Verdict {
	r.t.Helper()
	m, err := r.reaper.Uploads.(registry.Registry).Get(r.t.Context(), id)
	testkit.Must(r.t, err)
	v, err := r.operations.Copier.Verify(r.t.Context(), m, m.Locations[0], nil)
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
