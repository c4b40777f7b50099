package systest

import (
	"database/sql"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// webImage is an image on a real nginx server. The access log counts the bytes that nginx
// sends.
type webImage struct {
	t     *testing.T
	web   *testenv.Web
	data  []byte
	id    string
	token string
}

// waitForCluster waits until each node sees all nodes as ready.
func waitForCluster(t *testing.T, nodes ...*testenv.Node) {
	t.Helper()
	testkit.Eventually(t, func() (bool, string) {
		err := testenv.CheckCluster(nodes...)
		return err == nil, fmt.Sprint(err)
	})
}

// database opens a MariaDB database by its URL.
func database(t *testing.T, raw string) *sql.DB {
	t.Helper()
	u, err := url.Parse(raw)
	testkit.Must(t, err)
	password, _ := u.User.Password()
	db, err := sql.Open("mysql", fmt.Sprintf("%s:%s@tcp(%s)%s", u.User.Username(), password, u.Host, u.Path))
	testkit.Must(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

// settingOf returns the value of a configuration key of a node.
func settingOf(n *testenv.Node, key string) (value string) {
	for _, a := range n.Args() {
		if v, ok := strings.CutPrefix(a, key+"="); ok {
			value = v
		}
	}
	return value
}

// peerOf returns the address for connections from other nodes.
func peerOf(n *testenv.Node) string { return settingOf(n, "listen.peer") }
