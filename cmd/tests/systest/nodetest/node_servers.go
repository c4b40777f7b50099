//go:build servers

package nodetest

import (
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// OpenTables opens the database of a node.
func OpenTables(t *testing.T, n *testenv.Node) *sql.DB {
	t.Helper()
	for _, arg := range n.Args() {
		raw, ok := strings.CutPrefix(arg, "registry.url=")
		if !ok {
			continue
		}
		return OpenDatabase(t, raw)
	}
	t.Fatal("the node has no database of its own kind")
	return nil
}

// IsFullyReady reports whether the node is ready and reaches the database and Keystone.
func IsFullyReady(t *testing.T, n *testenv.Node) bool {
	t.Helper()
	code, body := On(t, n.Ops).Text("GET", "/readyz", "")
	return code == 200 && body == "ready\n"
}

// WaitForServices waits until a member of a cluster with api.delayed_delete runs its services, and
// returns their names. They start shortly after the node is ready.
func WaitForServices(t *testing.T, n *testenv.Node) (names []string) {
	t.Helper()
	names = strings.Fields(testenv.Run(t, nil, testenv.Binary(t), "__complete", "--", "service", "run", ""))
	names = slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "-events") }) // they need a receiver
	testkit.WaitUntil(t, "all services run", func() bool {
		_, body := On(t, n.Ops).Text("GET", "/services", "")
		return !slices.ContainsFunc(names, func(name string) bool { return !strings.Contains(body, fmt.Sprintf(`"name":%q`, name)) })
	})
	return names
}
