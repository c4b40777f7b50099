package nodetest

import (
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	_ "github.com/go-sql-driver/mysql" // for OpenDatabase
	_ "modernc.org/sqlite"             // for RegistryOf

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// ReadMetric returns the value of a metric of a node.
func ReadMetric(t *testing.T, n *testenv.Node, line string) (v float64) {
	t.Helper()
	_, text := On(t, n.Ops).Text("GET", "/metrics", "")
	for l := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(l, line+" "); ok {
			_, err := fmt.Sscan(rest, &v)
			testkit.Must(t, err)
			return v
		}
	}
	t.Fatalf("no metric %s", line)
	return 0
}

// WaitForMetric returns the value of a metric as soon as it has reached least. A node may count a transfer after the client
// has received the last byte.
func WaitForMetric(t *testing.T, n *testenv.Node, line string, least float64) (v float64) {
	t.Helper()
	testkit.Eventually(t, func() (bool, string) {
		v = ReadMetric(t, n, line)
		return v >= least, fmt.Sprintf("%s is %v, want at least %v", line, v, least)
	})
	return v
}

// RunService starts a run and waits for its end, for up to 20 seconds. It returns the error of the run.
func RunService(t *testing.T, n *testenv.Node, name string) error {
	t.Helper()
	code, body := On(t, n.Ops).Text("POST", "/services", fmt.Sprintf(`{"do": "run", "name": %q}`, name), "Content-Type", "application/json")
	if code != 200 {
		return fmt.Errorf("%d %s", code, strings.TrimSpace(body))
	}
	return nil
}

// OpenDatabase opens a MariaDB database by its URL.
func OpenDatabase(t *testing.T, raw string) *sql.DB {
	t.Helper()
	u, err := url.Parse(raw)
	testkit.Must(t, err)
	password, _ := u.User.Password()
	db, err := sql.Open("mysql", fmt.Sprintf("%s:%s@tcp(%s)%s", u.User.Username(), password, u.Host, u.Path))
	testkit.Must(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

// SettingOf returns the value of a configuration key of a node.
func SettingOf(n *testenv.Node, key string) (value string) {
	for _, a := range n.Args() {
		if v, ok := strings.CutPrefix(a, key+"="); ok {
			value = v
		}
	}
	return value
}

// RegistryOf opens the SQLite database of a node. The caller closes it.
func RegistryOf(t *testing.T, n *testenv.Node) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite", filepath.Join(n.Dir, "registry.db")+"?_pragma=busy_timeout(5000)")
	testkit.Must(t, err)
	return db
}

// PeakMiB returns the maximum memory of a node in MiB.
func PeakMiB(t *testing.T, n *testenv.Node) int {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
	testkit.Must(t, err)
	peak, err := strconv.Atoi(regexp.MustCompile(`VmHWM:\s+(\d+) kB`).FindStringSubmatch(string(status))[1])
	testkit.Must(t, err)
	return peak >> 10
}

// AsksForClaim reports whether the status of a node asks the operator to run glimpse db claim.
func AsksForClaim(t *testing.T, n *testenv.Node) bool {
	t.Helper()
	_, status := On(t, n.Ops).Text("GET", "/status.json", "")
	return strings.Contains(status, "glimpse db claim")
}

// WaitUntilGone waits until a file is deleted.
func WaitUntilGone(t *testing.T, file string) {
	t.Helper()
	testkit.WaitUntil(t, "the data is deleted", func() bool {
		_, err := os.Stat(file)
		return errors.Is(err, fs.ErrNotExist)
	})
}
