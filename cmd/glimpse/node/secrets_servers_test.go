//go:build servers

package node

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/node/reload"
)

func TestNodeKeepsWorkingSecretUntilServerRefusesIt(t *testing.T) {
	upload := func(t *testing.T, r *reloadableNode) { r.upload("data") }
	t.Run("S3", func(t *testing.T) {
		s := testenv.NewVersitygw(t)
		config := `{default_store: s, cache: {memory: {size: 128MiB}}, stores: {s: {type: s3, endpoint: "` + s.URL +
			`", bucket: images, create_bucket: true, part_size: 8MiB, access_key: ` + s.Access + `, secret_key: "%s"}}}`
		changeSecretOnNodeFirst(t, config, s.Secret, func(secret string) { s.ChangeSecret(t, secret) }, upload)
	})
	t.Run("Swift", func(t *testing.T) {
		s, k := testenv.SwiftKeystone(t), testenv.Keystone(t)
		change := k.AddServiceUser(t, "changing-swift", "f1rst")
		config := `{default_store: s, cache: {memory: {size: 128MiB}}, stores: {s: {type: swift, auth_url: "` +
			k.URL + `", container: changing, create_container_on_put: true,
			large_object_chunk_size: 8MiB, user: "service:changing-swift", key: %s}}}`
		changeSecretOnNodeFirst(t, config, "f1rst", func(key string) { change(key); s.InvalidateTokens(t) }, upload)
	})
	t.Run("Keystone", func(t *testing.T) {
		k := testenv.Keystone(t)
		change := k.AddServiceUser(t, "changing", "f1rst")
		config := `auth: {mode: keystone, keystone: {auth_url: "` + k.URL + `", username: changing, password: %s}}`
		changeSecretOnNodeFirst(t, config, "f1rst", change, func(t *testing.T, r *reloadableNode) {
			testkit.Must(t, r.health.keystone.CheckLogin(t.Context()))
		})
	})
}

// changeSecretOnNodeFirst starts a node with the first secret in the place of %s.
func changeSecretOnNodeFirst(t *testing.T, config, first string, change func(string),
	use func(*testing.T, *reloadableNode),
) {
	r := &reloadableNode{dir: t.TempDir(), level: new(slog.LevelVar), log: new(testkit.Log)}
	r.writeFile(t, "glimpse.yaml", fmt.Sprintf(config, first))
	calls, result := make(chan reload.Call), make(chan reload.Result, 1)
	r.testNode = startReloadable(t, slog.New(slog.NewTextHandler(r.log, nil)), filepath.Join(r.dir, "glimpse.yaml"),
		nil, Reload{Calls: calls, Level: r.level})
	use(t, r)
	waits := func() bool { return len(r.reloader.waitingSecrets()) > 0 }
	for _, secret := range []string{"m1styped", first, "s3cond"} {
		r.writeFile(t, "glimpse.yaml", fmt.Sprintf(config, secret))
		calls <- reload.Call{Result: result}
		got := <-result
		warns := strings.Contains(fmt.Sprint(got.Warnings), "the server refuses the new credentials")
		if got.Error != "" || warns != (secret != first) || warns != waits() {
			t.Fatalf("%s: %+v", secret, got)
		}
		use(t, r)
	}
	r.waitFor("ops/status.json", 200, "secret_waits")
	change("s3cond")
	testkit.WaitUntil(t, "the node changes over", func() bool {
		if k := r.health.keystone; k != nil {
			_ = k.CheckLogin(t.Context()) // as a request does
		}
		return !waits()
	})
	use(t, r)
	if log := r.log.String(); strings.Contains(log, "m1styped") || strings.Contains(log, "s3cond") {
		t.Errorf("the log has a secret: %s", log)
	}
}
