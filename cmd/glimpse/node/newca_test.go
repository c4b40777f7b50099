package node

import (
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestNewCAOfKeystoneIsNamedUntilRestart(t *testing.T) {
	keystone, file := testkit.SelfSigned(t, "new"), testkit.TempFile(t, testkit.CertificateUntil(t, "old", 100))
	sets := append(withKeystone(keystone.Serve(http.NotFoundHandler())), "auth.keystone.cafile="+file)
	r := &reloadableNode{requests: make(chan struct{}, 1), level: new(slog.LevelVar), log: new(testkit.Log)}
	log := slog.New(slog.NewTextHandler(r.log, nil))
	r.testNode = startReloadable(t, log, "", sets, Reload{Requests: r.requests, Level: r.level})
	testkit.Eventually(t, func() (bool, string) {
		_, reasons := r.health.ready()
		return strings.Contains(fmt.Sprint(reasons), "does not trust the server's certificate"), fmt.Sprint(reasons)
	})
	if text := r.reload(t) + fmt.Sprint(r.examine().Findings); strings.Contains(text, file) {
		t.Errorf("an unchanged file is named: %s", text)
	}
	testkit.Must(t, os.WriteFile(file, keystone.Cert, 0o600))
	r.reload(t)
	r.log.WaitFor(t, "only after a restart", file)
	if text := fmt.Sprint(r.examine().Findings); !strings.Contains(text, file+" are not in effect") {
		t.Errorf("the doctor does not name the file: %s", text)
	}
}
