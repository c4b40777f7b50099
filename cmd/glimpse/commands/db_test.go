package commands

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

func TestCommandsWithoutDatabaseCreateNoFile(t *testing.T) {
	const id = "7c0d2a3e-6a52-4b0e-9f0b-0b7a0f6f2a11"
	data := filepath.Join(t.TempDir(), "data")
	for _, line := range []string{
		"cache list", "cache queue " + id, "cache pin " + id, "cache unpin " + id, "cache remove " + id, "cache prune",
		"db version", "db optimize", "db backup " + data, "db check", "db purge", "db metadefs export " + data, "db remove --yes",
		"image restore " + id, "policy check --as reader get_image " + id, "store list", "store check", "store clean",
	} {
		// A node in front of another Image service would answer this address.
		code, _, errs := runCommand(append(strings.Fields(line), "--set", "data_dir="+data, "--set", "listen.ops=127.0.0.1:1")...)
		if code == 0 || !strings.Contains(errs, "start the node first") {
			t.Errorf("%s: exit code %d, %s", line, code, errs)
		}
		if _, err := os.Stat(data); !os.IsNotExist(err) {
			t.Fatalf("%s has created %s: %v", line, data, err)
		}
	}
}

func TestCommandsNeedRecordsOfImages(t *testing.T) {
	for _, line := range []string{"cache prune", "db sync", "db purge", "image restore x", "store list"} {
		code, _, errs := runCommand(append(strings.Fields(line), "--set", "data_dir="+t.TempDir(), "--set", "registry.url=http://127.0.0.1:1")...)
		if code == 0 || !strings.Contains(errs, "use the commands of that service") {
			t.Errorf("%s: exit code %d, %s", line, code, errs)
		}
	}
}

func TestCheckNamesMissingStores(t *testing.T) {
	file := filepath.Join(sqltest.MemoryDir(t), "registry.db")
	testkit.Must(t, sqltest.CreateDatabase(file))
	db, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: "sqlite:" + file})
	testkit.Must(t, err)
	defer db.Close()
	at := image.Location{URL: "file:///archive/x", Metadata: map[string]string{"store": "archive"}}
	_, err = db.Images.Create(t.Context(), image.Image{ID: uuid.New().String(), Status: image.Active, Visibility: image.Private, Locations: []image.Location{at}})
	testkit.Must(t, err)
	code, out, errs := runCommand("db", "check", "--set", "registry.url=sqlite:"+file, "--set", "data_dir="+t.TempDir())
	if code != 0 || !strings.Contains(out, "stores that are missing in this configuration: archive\n") {
		t.Error(code, out, errs)
	}
}

// withoutUpstream hides the node's registry.url from the commands, like the flag --upstream of serve.
func (s testService) withoutUpstream() testService {
	i := slices.IndexFunc(s.sets, func(set string) bool { return strings.HasPrefix(set, "registry.url=") })
	s.sets = slices.Concat(s.sets[:i-1], s.sets[i+1:]) // with its --set
	return s
}

func TestCommandsNoticeFlagUpstreamOfRunningNode(t *testing.T) {
	back := startTestNode(t, "cache.disk.size=0")
	s := startTestNode(t, "registry.url="+back.url, "cache.disk.size=0")
	s = s.withoutUpstream()
	for _, line := range []string{"cache pin a", "cache unpin a", "cache queue a", "cache prune"} {
		s.operator(line, 1, "in front of another Image service", "registry.db does not exist")
	}
	s.operator("db sync", 0) // as if an earlier node had left its database
	for _, line := range []string{"cache pin a", "cache unpin a", "cache queue a"} {
		if text := captureStderr(t, func() { s.operator(line, 1) }); !strings.Contains(text, "no effect") {
			t.Errorf("%s in front of a service: %q", line, text)
		}
		if text := captureStderr(t, func() { back.operator(line, 1) }); text != "" {
			t.Errorf("%s with a database: %q", line, text)
		}
	}
}

// A frozen node must not delay a pin. The configuration may be a pipe, which only one read can use.
func TestPinAsksNodeLastAndReadsConfigurationOnce(t *testing.T) {
	s := startTestNode(t, "registry.url="+startTestNode(t, "cache.disk.size=0").url, "cache.disk.size=0")
	s = s.withoutUpstream()
	s.operator("db sync", 0)
	f := configFlags{Config: filepath.Join(t.TempDir(), "glimpse.yaml")}
	for i := 1; i < len(s.sets); i += 2 {
		f.Set = append(f.Set, s.sets[i])
	}
	testkit.Must(t, os.WriteFile(f.Config, []byte("log: {level: info}"), 0o600))
	text := captureStderr(t, func() {
		testkit.Must(t, f.withCacheOrders(t.Context(), func(*sqlstore.DB) error {
			fmt.Fprintln(os.Stderr, "pinned")
			return os.Remove(f.Config)
		}))
	})
	if !strings.HasPrefix(text, "pinned\nwarning: this command has no effect") {
		t.Errorf("the command printed %q", text)
	}
}
