package swift

import (
	"crypto/rand"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestMain(m *testing.M) {
	testenv.Main(m)
} // waits for the end of a server

// part is the size of the segments. Objects smaller than small have none.
const (
	part  = 64 << 10
	small = 8 << 10
)

// config returns a configuration with a new container.
func config(c Credentials) Config {
	return Config{
		Accounts: map[string]Credentials{"ref1": c}, Reference: "ref1", Container: "glance-" + strings.ToLower(rand.Text()[:8]), CreateContainer: true,
		EndpointType: "public", PartSize: part, Small: small, NoReplace: true, ExpireSoon: time.Minute, Timeout: testkit.WaitLimit, Retries: 3,
	}
}

func openStore(t *testing.T, c Config) *Store {
	t.Helper()
	s, err := Open(c)
	testkit.Must(t, err)
	return s
}
