// Package testenv starts real servers for tests: databases, image stores, OpenStack services
// and Glimpse nodes. A function with the name of a server, such as MariaDB or Glance, starts
// that server or returns the one that is already running in the test process. All servers
// listen on loopback and keep their files in a temporary folder. Main stops them.
//
// Tests without the build tag servers can start only Go and Glimpse; anything else fails them.
// With the tag, a test is skipped if its programs are missing. With CI=true, it fails instead.
package testenv

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.uber.org/goleak"
)

// Need skips the test if one of the programs is not installed. With CI=true, it fails the
// test.
func Need(t testing.TB, bins ...string) {
	t.Helper()
	for _, bin := range bins {
		needProgram(t, bin)
	}
	if missing := missingPrograms(bins...); len(missing) > 0 {
		skipWithout(t, "not installed: "+strings.Join(missing, ", "))
	}
}

// NeedNodeJS does the same as Need for Node.js 26 or newer, whose fetch sends other headers than that of Debian's version.
func NeedNodeJS(t testing.TB) {
	t.Helper()
	Need(t, "node")
	if _, err := TryRun(t, nil, "node", "-e", "process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)"); err != nil {
		skipWithout(t, "not installed: Node.js 26 or newer, as the first node in PATH")
	}
}

// missingPrograms returns the programs that are not installed.
func missingPrograms(bins ...string) (missing []string) {
	for _, bin := range bins {
		if _, err := findProgram(bin); err != nil {
			missing = append(missing, bin)
		}
	}
	return missing
}

// NeedFile does the same as Need for a file.
func NeedFile(t testing.TB, path string) {
	t.Helper()
	needServers(t, path)
	if _, err := os.Stat(path); err != nil {
		skipWithout(t, "not installed: "+path)
	}
}

func skipWithout(t testing.TB, msg string) {
	t.Helper()
	if os.Getenv("CI") == "true" {
		t.Fatal(msg)
	}
	t.Skip(msg)
}

// findProgram searches for a program in PATH and in folders for servers that are often not
// in PATH.
func findProgram(bin string) (string, error) {
	path, err := exec.LookPath(bin)
	if err == nil {
		return path, nil
	}
	dirs := []string{"/usr/sbin/", "/usr/local/sbin/", "/sbin/"}
	if cache, err := os.UserCacheDir(); err == nil { // programs built by .ci/deps
		dirs = append(dirs, cache+"/glimpse-servers/")
	}
	for _, dir := range dirs {
		if p, err := exec.LookPath(dir + bin); err == nil {
			return p, nil
		}
	}
	return "", err
}

// program returns the path of a program, and skips the test if it is not installed.
func program(t testing.TB, name string) string {
	t.Helper()
	Need(t, name)
	path, err := findProgram(name)
	check(t, err)
	return path
}

// GuestImage returns the disk of a Debian guest, a compressed qcow2 file that .ci/deps has built. The guest
// has a console on its first serial port.
func GuestImage(t testing.TB) string {
	t.Helper()
	return CachedFile(t, "guest.qcow2")
}

// CachedFile returns the path of a file that .ci/deps has built or installed.
func CachedFile(t testing.TB, path string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	check(t, err)
	path = filepath.Join(cache, "glimpse-servers", path)
	NeedFile(t, path)
	return path
}

// Main runs the tests of a package, checks for leaked goroutines, calls Stop, and exits.
// Call it from TestMain.
func Main(m *testing.M, opts ...goleak.Option) {
	ClearSettings()
	goleak.VerifyTestMain(m, append(opts, goleak.IgnoreAnyFunction("glimpse/bench/testenv.(*process).wait"), goleak.Cleanup(func(code int) {
		Stop()
		os.Exit(code)
	}))...)
}

// writeFile writes a file, and creates its folder.
func writeFile(t testing.TB, path, text string) {
	t.Helper()
	check(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o600)))
}

// exitFuncs are called at the end of the process. They can't be in t.Cleanup, because
// several tests use the same server.
var exitFuncs struct {
	sync.Mutex
	fns []func()
}

// AtExit registers a function that Stop calls.
func AtExit(fn func()) {
	exitFuncs.Lock()
	defer exitFuncs.Unlock()
	exitFuncs.fns = append(exitFuncs.fns, fn)
}

// Stop calls the functions of AtExit in reverse order. A TestMain that does not use Main
// must call it before it exits.
func Stop() {
	exitFuncs.Lock()
	fns := exitFuncs.fns
	exitFuncs.fns = nil
	exitFuncs.Unlock()
	for _, fn := range slices.Backward(fns) {
		fn()
	}
}
