//go:build servers

package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The configuration has secrets, the stores hold locations with credentials, and the log has errors of both.
func TestSupportArchiveDescribesAllNodesWithoutSecrets(t *testing.T) {
	t.Parallel()
	s3 := testenv.NewVersitygw(t)
	nodes := testenv.Cluster(t, 2, "log.level=debug", "api.metadata_encryption_key=Zx9q-encryption1",
		"stores.s3.type=s3", "stores.s3.endpoint="+s3.URL, "stores.s3.bucket=support", "stores.s3.create_bucket=true", "stores.s3.location_credentials=true", "stores.s3.access_key="+s3.Access, "stores.s3.secret_key="+s3.Secret,
		"stores.obj.type=swift", "stores.obj.auth_url=http://127.0.0.1:1/v3", "stores.obj.user=service:glance", "stores.obj.key=Zx9q-key", "stores.obj.retries=0",
		"notifications.transport_url=rabbit://user:Zx9q-rabbit@127.0.0.1:1/", "notifications.webhook_url=http://127.0.0.1:1/Zx9q-hook", "notifications.webhook_token=Zx9q-webhook")
	a := nodetest.On(t, nodes[0].API).WithToken("Zx9q-token")
	upload := func(store string, want int) (id string) {
		id = a.Create("in "+store, "raw")
		if code, answer := a.Text("PUT", "/v2/images/"+id+"/file", "data", "Content-Type", "application/octet-stream", "X-Image-Meta-Store", store); code != want {
			t.Errorf("upload to %s: %d %s", store, code, answer)
		}
		return id
	}
	upload("obj", 502)
	id := upload("s3", 204) // its location contains the keys
	s3.ChangeSecret(t, "IMGSECRET/new")
	if code, answer := a.Text("DELETE", "/v2/images/"+id+"?token=Zx9q-parameter", ""); code != 204 {
		t.Errorf("deletion: %d %s", code, answer)
	}

	collect := func() (text func(file string) string) {
		dir := t.TempDir()
		archive := filepath.Join(dir, "archive")
		testenv.Run(t, nil, nodes[0].Binary(), append([]string{"support", archive}, nodes[0].Args()...)...)
		testenv.Run(t, nil, "tar", "-xzf", archive, "--strip-components=1", "-C", dir)
		for _, secret := range []string{"Zx9q", s3.Access, "IMGSECRET"} {
			if found, _ := testenv.TryRun(t, nil, "grep", "-ro", ".\\{0,80\\}"+secret, dir); found != "" {
				t.Errorf("a secret is in the archive:\n%s", found)
			}
		}
		return func(file string) string {
			b, err := os.ReadFile(filepath.Join(dir, file))
			testkit.Must(t, err)
			return string(b)
		}
	}
	text := collect()
	for file, want := range map[string]string{
		"n1/config.txt": "node.name: n1\n", "n2/config.txt": "secret_key: '***'\n", "n1/log.txt": "s3: the server refuses the credentials", "n2/log.txt": "level=",
		"n1/metrics.txt": "\nglimpse_members", "n2/cluster.json": `"n1"`, "n1/services.json": "reaper", "n2/status.json": "warnings", "n1/goroutines.txt": "goroutine profile", "n2/version.txt": "glimpse ", "n1/readiness.txt": "ready",
	} {
		if !strings.Contains(text(file), want) {
			t.Errorf("%s does not contain %q:\n%.1000s", file, want, text(file))
		}
	}

	nodes[0].Stop()
	text = collect()
	if got := text("node/config.txt") + text("node/error.txt"); !strings.Contains(got, "node.name: n1\n") || !strings.Contains(got, "no node answers") {
		t.Errorf("without a running node:\n%s", got)
	}
}
