package testenv

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// cephTags returns the build tags for the rbd store, or "" if it can't be built.
var cephTags = shared(func(t testing.TB) string {
	return strings.TrimSpace(Run(t, nil, filepath.Join(projectRoot(t), ".ci", "ceph-tags")))
})

// CephBinary returns the path of a glimpse binary with the rbd store.
var CephBinary = shared(func(t testing.TB) string {
	if missing := missingForCeph(t); len(missing) > 0 {
		skipWithout(t, "not installed: "+strings.Join(missing, ", "))
	}
	bin, err := buildNode([]string{"CGO_ENABLED=1"}, "-tags", cephTags(t))
	check(t, err)
	return bin
})

// missingForCeph returns the missing programs and libraries for tests with the rbd store.
func missingForCeph(t testing.TB) []string {
	t.Helper()
	missing := missingPrograms(cephPrograms...)
	if cephTags(t) == "" {
		missing = append(missing, "gcc, librados-dev or librbd-dev")
	}
	return missing
}

// HasCeph reports whether tests can use the rbd store. It is for tests that can also do
// something without it. If something is missing, it logs this, and fails the test if
// CI=true.
func HasCeph(t testing.TB) bool {
	t.Helper()
	missing := missingForCeph(t)
	if len(missing) == 0 {
		return true
	}
	msg := "without the rbd store; not installed: " + strings.Join(missing, ", ")
	if os.Getenv("CI") == "true" {
		t.Fatal(msg)
	}
	t.Log(msg)
	return false
}

// CephGlimpse starts a node with the rbd store. See Glimpse.
func CephGlimpse(t testing.TB, sets ...string) *Node {
	t.Helper()
	return startNode(t, CephBinary(t), sets)
}
