//go:build servers

package web

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

var caps = backends.Caps{ReadOnly: true, Ranged: true, Validators: true}

func writeFile(t *testing.T, path string, data []byte) {
	t.Helper()
	testkit.Must(t, os.WriteFile(path, data, 0o600))
}

// The test suite runs with a real nginx: with ranges and validators, without ETags, and
// without ranges.
func TestNginxSuite(t *testing.T) {
	for name, lines := range map[string]string{
		"as it is":       "",
		"without ETags":  "etag off;",
		"without ranges": "max_ranges 0;",
	} {
		t.Run(name, func(t *testing.T) {
			web := testenv.Nginx(t, lines)
			file := func(at backends.Locator) string {
				return filepath.Join(web.Root, strings.TrimPrefix(at.Reveal(), web.URL))
			}
			old := time.Now().Add(-time.Hour) // dates in HTTP have whole seconds
			backendtest.RunSuite(t, func(t *testing.T) backends.Store {
				return openStore(t, Config{AllowedHosts: []string{"127.0.0.1"}})
			}, backendtest.Options{
				Caps: caps,
				PlaceObject: func(t *testing.T, key string, data []byte) backends.Locator {
					t.Helper()
					at := backends.NewLocator(web.URL + "/" + key)
					writeFile(t, file(at), data)
					testkit.Must(t, os.Chtimes(file(at), old, old))
					return at
				},
				RemoveObject: func(t *testing.T, at backends.Locator) {
					t.Helper()
					testkit.Must(t, os.Remove(file(at)))
				},
				ReplaceObject: func(t *testing.T, at backends.Locator, data []byte) { t.Helper(); writeFile(t, file(at), data) },
			})
		})
	}
}
