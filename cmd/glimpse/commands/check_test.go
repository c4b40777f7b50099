package commands

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
)

// runCheck runs "serve --check" on a new data folder, and returns all of its output.
func runCheck(t *testing.T, sets ...string) (code int, text string) {
	t.Helper()
	args := []string{"serve", "--check", "--set", "data_dir=" + t.TempDir()}
	for _, s := range append([]string{"listen.api=127.0.0.1:0", "listen.ops=127.0.0.1:0"}, sets...) {
		if strings.HasPrefix(s, "--") {
			args = append(args, s)
		} else {
			args = append(args, "--set", s)
		}
	}
	code, out, errs := runCommand(args...)
	return code, out + errs
}

// invalidSettings returns settings that prevent a start. The keys are parts of the error
// messages.
func invalidSettings(t *testing.T) map[string][]string {
	t.Helper()
	dir := t.TempDir()
	text := filepath.Join(dir, "text")
	testkit.Must(t, os.WriteFile(text, []byte("x: [y\n"), 0o600))
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	t.Cleanup(func() { busy.Close() })
	none := filepath.Join(dir, "none")
	return map[string][]string{
		"stores.x":                   {"stores.x.type=floppy"},
		"cache.memory.size":          {"cache.memory.size=900TiB"},
		"data_dir":                   {"data_dir=" + text + "/data"},
		"cache.disk.path":            {"cache.disk.path=" + text},
		"registry.url":               {"registry.url=sqlite:" + text + "/r.db"},
		"stores.main":                {"stores.main.path=" + text},
		"policy":                     {"auth.policy_file=" + text},
		"keystone":                   {"auth.mode=keystone", "auth.keystone.auth_url=nowhere", "auth.keystone.password=x"},
		"password":                   {"auth.mode=keystone"},
		"listen.api":                 {"listen.api=" + busy.Addr().String()},
		"listen.ops":                 {"listen.ops=192.0.2.1:1", "listen.ops_tls.cert=" + none, "listen.ops_tls.key=" + none, "listen.ops_tls.client_ca=" + none},
		"listen.monitoring":          {"listen.monitoring=" + busy.Addr().String()},
		"listen.tls":                 {"listen.tls.address=127.0.0.1:0", "listen.tls.cert=" + none, "listen.tls.key=" + none},
		"stores.x: http: open":       {"stores.x.type=http", "stores.x.ca_file=" + none},
		"increase cache.memory.size": {"stores.x.type=s3", "stores.x.endpoint=http://h", "stores.x.bucket=images", "stores.x.access_key=a", "stores.x.secret_key=b", "stores.x.part_size=1GiB"},
		"import.work_dir":            {"import.plugins=[image_conversion]", "import.work_dir=" + text},
		"signatures.certificates":    {"signatures.certificates=" + none},
		"cluster.keyring_file":       {"cluster.label=x", "registry.url=mysql://u:p@127.0.0.1:1/d", "listen.peer=127.0.0.1:0", "listen.gossip=127.0.0.1:0", "cluster.keyring_file=" + none},
		"cluster.tls":                {"cluster.label=x", "registry.url=mysql://u:p@127.0.0.1:1/d", "listen.peer=127.0.0.1:0", "listen.gossip=127.0.0.1:0", "cluster.tls.ca=" + none, "cluster.tls.cert=" + none, "cluster.tls.key=" + none},
		"listen.ops: ":               {"listen.ops=unix:" + text + "/socket"},
		"mountpoint":                 {"stores.main.metadata_file=" + text},
		"notifications.ssl":          {"notifications.transport_url=rabbit://u:p@127.0.0.1:1/", "notifications.ssl=true", "notifications.ssl_ca_file=" + text},
		"webhook_ca_file":            {"notifications.webhook_url=https://127.0.0.1:1/", "notifications.webhook_ca_file=" + none},
		"registry.ca_file":           {"registry.url=https://127.0.0.1:1", "registry.ca_file=" + text},
	}
}

func TestCheckReportsInvalidSettings(t *testing.T) {
	for want, sets := range invalidSettings(t) {
		t.Run(want, func(t *testing.T) {
			code, text := runCheck(t, sets...)
			if code == 0 || !strings.Contains(text, want) {
				t.Errorf("ended with %d: %s", code, text)
			}
		})
	}
}

// systemd starts a node again after each other exit code.
func TestTooLittleMemoryForPartsIsInvalidConfiguration(t *testing.T) {
	sets := invalidSettings(t)["increase cache.memory.size"]
	for _, mode := range []string{"--check=true", "--check=false"} {
		if code, text := runCheck(t, append(sets, mode)...); code != exitInvalidConfig {
			t.Errorf("%s: exit code %d: %s", mode, code, text)
		}
	}
}

func TestCheckReportsAllErrorsAndChangesNothing(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	code, text := runCheck(t, "data_dir="+data)
	if code != 0 || !strings.Contains(text, "valid") {
		t.Errorf("a good configuration: %d %s", code, text)
	}
	if _, err := os.Stat(data); !os.IsNotExist(err) {
		t.Errorf("the check made data_dir: %v", err)
	}
	code, text = runCheck(t, "data_dir="+data, "cache.memory.size=900TiB", "signatures.certificates=/none", "stores.x.type=http", "stores.x.ca_file=/none")
	for _, want := range []string{"cache.memory.size", "signatures.certificates", "stores.x"} {
		if code == 0 || !strings.Contains(text, want) {
			t.Errorf("%s is not reported: %s", want, text)
		}
	}
}

func TestCheckRefusesNamesThatOtherNodesIgnore(t *testing.T) {
	for _, key := range []string{"name", "zone"} {
		file := filepath.Join(t.TempDir(), "glimpse.yaml")
		testkit.Must(t, os.WriteFile(file, []byte("node:\n  "+key+": |\n    a\n"), 0o600))
		if code, text := runCheck(t, "--config="+file); code == 0 || !strings.Contains(text, "node."+key+`: "a\n" contains a line feed`) {
			t.Errorf("%s: %d %s", key, code, text)
		}
		if _, err := config.Load(file, nil, nil); err != nil {
			t.Errorf("a single node does not start: %v", err)
		}
		if _, err := config.Load(file, nil, []string{"cluster.label=x", "registry.url=mysql://u@127.0.0.1:1/d"}); err == nil {
			t.Errorf("a node of a cluster starts with this %s", key)
		}
	}
}

func TestConnectReportsAllUnreachableServices(t *testing.T) {
	code, text := runCheck(t, "--connect", "registry.url=mysql://u:hunter2@127.0.0.1:1/d", "auth.mode=keystone", "auth.keystone.auth_url=http://127.0.0.1:1/v3", "auth.keystone.password=hunter2",
		"stores.x.type=s3", "stores.x.endpoint=http://127.0.0.1:1", "stores.x.bucket=images", "stores.x.access_key=a", "stores.x.secret_key=hunter2", "stores.x.retries=0")
	for _, want := range []string{"registry.url", "auth.keystone", "stores.x"} {
		if code == 0 || !strings.Contains(text, want+": ") {
			t.Errorf("%s is not reported: %s", want, text)
		}
	}
	if strings.Contains(text, "hunter2") {
		t.Errorf("a password: %s", text)
	}
}

func TestConnectSaysWhatItHasTested(t *testing.T) {
	data := "data_dir=" + t.TempDir()
	expect := func(sets []string, lines ...string) {
		t.Helper()
		_, text := runCheck(t, append(sets, data)...)
		for _, line := range lines {
			if !strings.Contains(text, line) {
				t.Errorf("%v: %q is missing in\n%s", sets, line, text)
			}
		}
	}
	expect(nil, "not tested:    the database, Keystone and the stores; add --connect")
	expect([]string{"--connect"}, "not tested:    database: the first start creates", "not tested:    store main: ")
	if code, _, errs := runCommand("db", "sync", "--set", data); code != 0 {
		t.Fatal(errs)
	}
	expect([]string{"--connect", "auth.mode=keystone", "auth.keystone.auth_url=http://127.0.0.1:1/v3", "auth.keystone.password=x"},
		"tested:        database: connected", "failed:        Keystone\n", "auth.keystone: ")
}

func TestConnectNamesServicesThatWork(t *testing.T) {
	s := startTestNode(t)
	s.user("image list", 0) // the node runs
	s.operator("serve --check --connect", 0,
		"tested:        database: connected and checked the schema\n", "tested:        store main: wrote, read and deleted an object\n")
	code, text := runCheck(t, "--connect", "registry.url="+s.url)
	if code != 0 || !strings.Contains(text, "\ntested:        upstream service: answers like an Image service\n") {
		t.Errorf("exit code %d: %s", code, text)
	}
}
