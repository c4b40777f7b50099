package testenv

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Engines returns the names of the databases for a test that runs on each of them: "sqlite", and with the build tag
// servers also "mariadb". Use them as the names of the subtests. Then make test runs the first one, and
// make test-servers the second one.
func Engines() []string {
	if withServers {
		return []string{"sqlite", "mariadb"}
	}
	return []string{"sqlite"}
}

// needServers fails a test of make test, also on a machine where the program or the file exists.
func needServers(t testing.TB, what string) {
	t.Helper()
	if testing.Testing() && !withServers {
		t.Fatalf("this test needs %s, but make test has only Go. Move the test to a file NAME_servers_test.go that begins with "+
			"//go:build servers, and run it with go test -tags servers", what)
	}
}

// needProgram does the same for programs other than Go and the binaries that the tests have built.
func needProgram(t testing.TB, name string) {
	t.Helper()
	if name != "go" && name != os.Args[0] && !strings.HasPrefix(name, filepath.Clean(os.TempDir())+"/") {
		needServers(t, name)
	}
}
