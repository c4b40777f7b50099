package commands

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
)

func TestPushSetsAttributesThatAreNoText(t *testing.T) {
	s := startTestNode(t)
	id := s.push("-p os_hidden=true -p protected=True -p min_disk=5 -p min_ram=64 --min-ram 128 -p other=true", 10)
	s.user("image show --json "+id, 0, `"os_hidden": true`, `"protected": true`, `"min_disk": 5`, `"min_ram": 128`, `"other": "true"`)
	for _, property := range []string{"os_hidden=perhaps", "min_disk=5G"} {
		s.user("push cli.go -p "+property, 1, "Invalid value")
	}
}

func TestArchiveIsRecognizedWithAnotherAlgorithm(t *testing.T) {
	s, file := startTestNode(t), filepath.Join(t.TempDir(), "a.raw.gz")
	var archive bytes.Buffer
	w := gzip.NewWriter(&archive)
	_, _ = w.Write([]byte("disk"))
	testkit.Must(t, w.Close())
	testkit.Must(t, os.WriteFile(file, archive.Bytes(), 0o600))
	checks := []string{
		"", fmt.Sprintf("--checksum %x", sha256.Sum256(archive.Bytes())), fmt.Sprintf("--checksum %x", sha512.Sum512(archive.Bytes())),
	}
	for i, first := range checks {
		push := fmt.Sprintf("push -q %s --name %d ", file, i)
		id := s.user(push+first, 0)
		for _, second := range checks {
			if again := s.user(push+"--if-changed "+second, 0); again != id {
				t.Errorf("%q after %q has created a second image", second, first)
			}
		}
	}
}

func TestNameMeansCurrentFileAfterHideOthers(t *testing.T) {
	s := startTestNode(t)
	const daily = "--name debian --if-changed --hide-others"
	untouched := []string{s.push("--name debian -p owner=other", 5), s.push("--name debian-2", 5)}
	s.create(imageapi.Record{"name": "debian"}) // as a killed upload leaves it
	expectVisible := func(id string) {
		t.Helper()
		s.user("image list --ids", 0, append(untouched, id)...)
		if ids := strings.Fields(s.user("image list --ids", 0)); len(ids) != len(untouched)+1 {
			t.Errorf("visible images: %v", ids)
		}
	}
	first := s.push(daily, 10)
	expectVisible(first)
	second := s.push(daily, 20)
	expectVisible(second)
	s.user("image list --hidden", 0, first)
	if again := s.push(daily, 20); again != second {
		t.Error("the same file has created a second image")
	}
	s.user("push cli.go --checksum "+strings.Repeat("0", 64)+" "+daily, 5)
	s.user("push cli.go -p os_hidden=true "+daily, 2)
	expectVisible(second)
	third := s.push(daily, 10) // the vendor has withdrawn the second file
	expectVisible(third)
	s.push("--name debian", 40)
	expectVisible(s.push(daily, 10))
	s.user("push - --disk-format raw --hide-others", 2, "--name")
	if s.push("--name debian", 40); len(strings.Fields(s.user("image list debian --ids", 0))) != 3 {
		t.Error("a plain push has hidden an image")
	}
}

// A service accepts these properties, so the user would believe in a comparison, or miss an unset variable.
func TestPushRefusesPropertiesWithoutEffect(t *testing.T) {
	s := startTestNode(t)
	for _, name := range []string{"os_hash_algo", "os_hash_value", "os_glance_verified_hash"} {
		s.user("push cli.go -p "+name+"=abc", 2, name, "--checksum")
	}
	s.user("push cli.go -p =debian", 2, "no name")
}
