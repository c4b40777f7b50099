//go:build long

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

var (
	keyOrStoreType = regexp.MustCompile("(?m)^(?:\\| `([^`]+)`|### Type (\\w+))")
	unknownKey     = regexp.MustCompile(`not a (known key|periodic service|limit)|this service (has no limits|moves no data)|sections with the keys`)
	quotedKey      = regexp.MustCompile("`([^`]+)`")
)

// fileWithKey returns a configuration in which the key has no value.
func fileWithKey(key, storeType string) (text string) {
	for _, part := range slices.Backward(strings.Split(key, ".")) {
		switch name, isList := strings.CutSuffix(part, "[]"); {
		case name == "ID":
			text = "{main: {type: " + storeType + ", " + text[1:] + "}"
		case isList:
			text = "{" + name + ": [" + text + "]}"
		default:
			text = "{" + name + ": " + text + "}"
		}
	}
	return text
}

// A release does not start with a key that it does not know. So the steps for going back must name each such key.
func TestWayBackNamesAllNewKeys(t *testing.T) {
	t.Parallel()
	keys, err := os.ReadFile("../../../../docs/keys.md")
	testkit.Must(t, err)
	page, err := os.ReadFile("../../../../docs/upgrading.md")
	testkit.Must(t, err)
	_, steps, _ := strings.Cut(string(page), "\n## Go back\n")
	steps, _, _ = strings.Cut(steps, "\n## ")
	named, dir := quotedKey.FindAllStringSubmatch(steps, -1), t.TempDir()
	file := filepath.Join(dir, "glimpse.yaml")
	program := testenv.BuildRelease(t, testenv.LastRelease(t)).Binary
	isUnknown := func(key, storeType string) bool {
		testkit.Must(t, os.WriteFile(file, []byte(fileWithKey(key, storeType)), 0o600))
		_, err := testenv.TryRun(t, nil, program, "policy", "list", "--changed", "--config", file, "--set", "data_dir="+dir)
		return unknownKey.MatchString(fmt.Sprint(err))
	}
	storeType := "file"
	for _, m := range keyOrStoreType.FindAllStringSubmatch(string(keys), -1) {
		if m[2] != "" {
			storeType = m[2]
			continue
		}
		key := m[1]
		isNamed := slices.ContainsFunc(named, func(n []string) bool {
			return key == n[1] || strings.HasPrefix(key, n[1]+".") || strings.HasPrefix(key, n[1]+"[")
		})
		if !isNamed && isUnknown(key, storeType) {
			t.Errorf("docs/upgrading.md does not say that %s must go: %s", key, fileWithKey(key, storeType))
		}
	}
	for _, key := range []string{"a", "services.a", "stores.ID.a", "api.direct_downloads[].a"} {
		if !isUnknown(key, "file") {
			t.Errorf("the test does not notice the unknown key %s", key)
		}
	}
}
