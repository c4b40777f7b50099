package testenv

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// releases lists all released versions, the newest first. The tests open the stored data of each one.
var releases = []struct{ version, commit string }{
	{"0.10.0", "d7aab389"},
	{"0.9.0", "cfd601bd"},
	{"0.8.0", "943ad5ed"},
	{"0.7.0", "61ea3f5f"},
	{"0.6.0", "d624f529"},
	{"0.5.0", "1be9a3f3"},
	{"0.4.0", "f6c6250a"},
	{"0.3.0", "5a96a975"},
	{"0.2.0", "6a90564"},
	{"0.1.0", "2512499"},
}

// Release is a released version.
type Release struct {
	Commit string
	Binary string
	Config string // its glimpse.example.yaml, with the defaults of all keys
}

// Releases returns the numbers of all released versions, the newest first.
func Releases() (versions []string) {
	for _, r := range releases {
		versions = append(versions, r.version)
	}
	return versions
}

// ReleaseCommit returns the commit of a version that Releases returns.
func ReleaseCommit(t testing.TB, version string) string {
	t.Helper()
	for _, r := range releases {
		if r.version == version {
			return r.commit
		}
	}
	t.Fatalf("there is no release %q, only %s", version, strings.Join(Releases(), ", "))
	return ""
}

// LastRelease returns the commit of the newest released version. Only its nodes must work beside those of this version.
func LastRelease(t testing.TB) string {
	t.Helper()
	return ReleaseCommit(t, Releases()[0])
}

// ReadFiles returns the text of those files of the release that match a pattern, one after the other.
func (r Release) ReadFiles(t testing.TB, pattern string) string {
	t.Helper()
	return Run(t, nil, "bash", "-eo", "pipefail", "-c", `git -C "$1" archive "$2" "$3" | tar -xO`, "bash", projectRoot(t), r.Commit, pattern)
}

// BuildRelease builds a released commit from the history of this repository. The user's cache folder keeps the
// result.
//
// The source archive of a release has no history, so the test is always skipped there. A shallow clone could have it.
func BuildRelease(t testing.TB, commit string) Release {
	t.Helper()
	return buildRelease(t, commit, "release-", "CGO_ENABLED=0 go build")
}

// BuildCephRelease is BuildRelease for a binary with the rbd store.
func BuildCephRelease(t testing.TB, commit string) Release {
	t.Helper()
	if missing := missingForCeph(t); len(missing) > 0 {
		skipWithout(t, "not installed: "+strings.Join(missing, ", "))
	}
	return buildRelease(t, commit, "release-ceph-", `CGO_ENABLED=1 go build -tags "$(.ci/ceph-tags)"`)
}

// buildRelease uses a folder that begins with prefix. goBuild is the beginning of a shell command.
func buildRelease(t testing.TB, commit, prefix, goBuild string) Release {
	t.Helper()
	needServers(t, "the history of the project")
	cache, err := os.UserCacheDir()
	check(t, err)
	dir := filepath.Join(cache, "glimpse-servers", prefix+commit)
	r := Release{Commit: commit, Binary: filepath.Join(dir, "glimpse"), Config: filepath.Join(dir, "glimpse.example.yaml")}
	defer lockMachine(t, "releases")() // otherwise several packages would build the same release
	if _, err := os.Stat(r.Binary); err == nil {
		return r
	}
	root := projectRoot(t)
	if _, err := os.Stat(filepath.Join(root, "SOURCE")); err == nil {
		t.Skip("a source archive does not contain the history with the release " + commit)
	}
	Need(t, "git")
	if _, err := TryRun(t, nil, "git", "-C", root, "cat-file", "-e", commit+"^{commit}"); err != nil {
		skipWithout(t, "the history lacks the release "+commit+". Run git fetch --unshallow. "+err.Error())
	}
	check(t, os.MkdirAll(filepath.Dir(dir), 0o755))
	// The folder gets its name when it is complete, because the build may be interrupted.
	work, err := os.MkdirTemp(filepath.Dir(dir), "build-")
	check(t, err)
	defer os.RemoveAll(work)
	Run(t, nil, "bash", "-ec", `
		set -o pipefail
		mkdir "$3/source" "$3/release"
		git -C "$1" archive "$2" | tar -x -C "$3/source"
		cd "$3/source"
		`+goBuild+` -trimpath -buildvcs=false -ldflags=-s -o ../release/glimpse ./cmd/glimpse
		cp glimpse.example.yaml ../release`, "bash", root, commit, work)
	if err := os.Rename(filepath.Join(work, "release"), dir); err != nil && !os.IsExist(err) {
		t.Fatal(err)
	}
	return r
}

// ReleasedGlimpse prepares a node with the binary and the example configuration of a release.
func ReleasedGlimpse(t testing.TB, r Release, sets ...string) *Node {
	t.Helper()
	n := newNode(t, r.Binary, sets)
	n.file = r.Config
	return n
}
