//go:build servers

package commands

import (
	"net/http"
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

// The test is not parallel, because it pauses the server of all tests.
func TestWaitingNodeStartsWhenDatabaseAnswers(t *testing.T) {
	url := testenv.MariaDB(t)
	resume := testenv.PauseMariaDB(t)
	n, refused := startWithDatabase(t, url), startWithDatabase(t, strings.Replace(url, "@", "wrong@", 1))
	n.log.WaitFor(t, "waits for its database", "does not answer")
	refused.log.WaitFor(t, "waits for its database")
	awaitStatus(t, n.monitoring+"/livez", http.StatusOK)
	resume()
	for _, address := range []string{n.monitoring + "/readyz", n.ops + "/readyz", n.api + "/v2/images"} {
		awaitStatus(t, address, http.StatusOK)
	}
	refused.log.WaitFor(t, "Access denied")
	if refused.log.Count("waits for its database", "Access denied") > 0 || refused.Wait() == nil {
		t.Errorf("a refused login has not ended the start: %s", &refused.log)
	}
}
