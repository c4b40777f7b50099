package commands

import (
	"context"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/node"
)

const unreachableDatabase = "mysql://glance:dbsecret@127.0.0.1:1/glance"

// runWithReport returns the output of a command, also what it writes directly to standard error.
func runWithReport(t *testing.T, line string) (code int, all string) {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	testkit.Must(t, err)
	defer f.Close()
	defer func(former *os.File) { os.Stderr = former }(os.Stderr)
	os.Stderr = f
	code, out, errs := runCommand(strings.Fields(line)...)
	report, err := os.ReadFile(f.Name())
	testkit.Must(t, err)
	return code, out + string(report) + errs
}

// wantCommand runs a command line, and checks its exit code and a part of its output, which must contain no secret.
func wantCommand(t *testing.T, line string, wantCode int, want string) {
	t.Helper()
	code, all := runWithReport(t, line)
	if code != wantCode || !strings.Contains(all, want) || strings.Contains(all, "dbsecret") || strings.Contains(all, "PRIVATE KEY") {
		t.Fatalf("%s: exit code %d, want %d and %q:\n%s", line, code, wantCode, want, all)
	}
}

// prepareInviter changes to a folder with a CA, a policy file and the configuration source.yaml.
func prepareInviter(t *testing.T, database string) {
	dir := t.TempDir()
	t.Chdir(dir)
	text := "data_dir: " + dir + "/source\nregistry: {url: '" + database + "'}\ncache: {memory: {size: 256MiB}}\n" +
		"listen: {api: '127.0.0.1:0', ops: '127.0.0.1:0', peer: '127.0.0.1:0', gossip: '127.0.0.1:0'}\n" +
		"stores: {main: {type: file, path: " + t.TempDir() + ", shared: true}}\n"
	testkit.Must(t, os.WriteFile("source.yaml", []byte(text), 0o600))
	testkit.Must(t, os.WriteFile("policy.yaml", []byte(`download_image: "role:admin"`), 0o644))
	wantCommand(t, "cluster init --label prod", 0, "")
}

// joinLine returns the command that uses an invitation on a machine, which is a folder.
func joinLine(file, machine string) string {
	return "cluster join " + file + " --user no-such-user --config " + machine + "/glimpse.yaml --set data_dir=" + machine + "/data"
}

func wantMode(t *testing.T, file string, want fs.FileMode) {
	t.Helper()
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != want {
		t.Errorf("%s has not the mode %v: %v", file, want, err)
	}
}

func TestInvitedNodeGetsPrivateFiles(t *testing.T) {
	prepareInviter(t, unreachableDatabase)
	testkit.Must(t, os.WriteFile("n1.invitation", nil, 0o644))
	wantCommand(t, "cluster invite n1 n2 --config source.yaml", 0, "wrote n2.invitation")
	wantMode(t, "n1.invitation", 0o600)
	wantCommand(t, joinLine("n1.invitation", "one"), 6, "registry.url")
	if exists("one/glimpse.yaml") || exists("one/data/node-key.pem") {
		t.Error("a failed command has left files")
	}
	wantCommand(t, joinLine("n1.invitation", "one")+" --no-connect --zone rack-1", 0, `the node n1 of the cluster prod, in the zone "rack-1"`)
	c, err := config.Load("one/glimpse.yaml", nil, nil)
	testkit.Must(t, err)
	for _, file := range []string{c.File, c.Cluster.TLS.Key, c.Cluster.KeyringFile, c.Auth.PolicyFile} {
		wantMode(t, file, 0o600)
	}
	if exists("n1.invitation") {
		t.Error("the invitation is left")
	}
	wantCommand(t, "policy list --changed --config one/glimpse.yaml", 0, "role:admin")

	second, err := os.ReadFile("n2.invitation")
	testkit.Must(t, err)
	if code, _, errs := runWithInput(t, string(second), joinLine("-", "two")+" --no-connect"); code != 0 {
		t.Errorf("from standard input: %s", errs)
	}
}

func TestJoinKeepsWhatTheMachineHas(t *testing.T) {
	prepareInviter(t, unreachableDatabase)
	wantCommand(t, "cluster invite n1 n2 --config source.yaml", 0, "")
	data, err := filepath.Abs("one/data")
	testkit.Must(t, err)
	id, err := datadir.EnsureID(data)
	testkit.Must(t, err)
	setFormer := func(url string) {
		testkit.Must(t, os.WriteFile("one/glimpse.yaml", []byte("data_dir: "+data+"\nregistry: {url: '"+url+"'}\n"), 0o600))
	}
	setFormer(unreachableDatabase)
	wantCommand(t, joinLine("n1.invitation", "one")+" --no-connect", 2, "--force")
	wantCommand(t, joinLine("n1.invitation", "one")+" --no-connect --force", 1, "--id "+id)
	wantCommand(t, "cluster invite same --config source.yaml --id "+id, 0, "")
	wantCommand(t, joinLine("same.invitation", "one")+" --no-connect --force", 0, "")
	wantCommand(t, joinLine("n2.invitation", "one")+" --no-connect --force", 1, "--id "+id)

	testkit.Must(t, os.Remove("one/data/node.pem"))
	setFormer("sqlite:registry.db") // as after the installation of a package
	wantCommand(t, joinLine("n1.invitation", "one")+" --no-connect --force", 0, "")
}

func TestInviteRefusesUnsafeRequests(t *testing.T) {
	prepareInviter(t, unreachableDatabase)
	const invite = "cluster invite --config source.yaml n1 "
	wantCommand(t, invite+"--expires 721h", 2, "--expires")
	wantCommand(t, invite+"--expires 0s", 2, "--expires")
	wantCommand(t, invite+"n2 --id 6b1f6a0e-6f0e-4f0e-8f0e-6f0e6f0e6f0e", 2, "one node")
	wantCommand(t, invite+"n1", 2, "another name")
	wantCommand(t, invite+"../n2", 1, "no name")
	wantCommand(t, invite+"--dir missing", 1, "--dir")
	if exists("n1.invitation") {
		t.Error("a failed command has left a file")
	}
}

func TestInviteNoticesTrialOutsideOfTheFile(t *testing.T) {
	prepareInviter(t, "sqlite:registry.db")
	start := func(sets ...string) {
		c, err := config.Load("source.yaml", nil, sets)
		testkit.Must(t, err)
		n, err := node.New(t.Context(), node.Options{Config: c, Log: slog.New(slog.DiscardHandler)})
		testkit.Must(t, err)
		stopped, stop := context.WithCancel(t.Context())
		stop()
		testkit.Must(t, n.Run(stopped, t.Context()))
	}
	const invite = "cluster invite n1 --config source.yaml --set registry.url=" + unreachableDatabase
	start("trial=true")
	wantCommand(t, invite, 1, "last ran as a trial")
	wantCommand(t, invite+" --set trial=true", 0, "the nodes are a trial")
	start()
	wantCommand(t, invite, 0, "")
}

func TestNameOfDatabaseHasNoLogin(t *testing.T) {
	c := config.Config{Registry: config.Registry{URL: unreachableDatabase + "?ssl_ca=a.pem"}}
	if got := datadir.NameDatabase(c); got != "127.0.0.1:1/glance" {
		t.Errorf("got %s", got)
	}
}

const glanceWithFolder = `[database]
connection = mysql+pymysql://glance:dbsecret@127.0.0.1:1/glance?charset=utf8
[DEFAULT]
bind_host = 127.0.0.1
transport_url = rabbit://u:p@127.0.0.1:1/
[oslo_messaging_notifications]
driver = messagingv2
[glance_store]
filesystem_store_datadir = images
`

func TestAdoptForTrialUsesOnlyTheCopy(t *testing.T) {
	t.Chdir(t.TempDir())
	testkit.Must(t, os.WriteFile("glance-api.conf", []byte(glanceWithFolder), 0o600))
	const adopt = "adopt glance-api.conf --unattended -o new.yaml --set auth.mode=none "
	load := func(flags string) config.Config {
		wantCommand(t, adopt+flags, 0, "--set stores.file.shared=true")
		c, err := config.Load("new.yaml", nil, nil)
		testkit.Must(t, err)
		return c
	}
	c := load("--trial copy")
	if !c.Trial || datadir.NameDatabase(c) != "127.0.0.1:1/copy" || c.Notifications.TransportURL != "" ||
		c.Listen.API != "127.0.0.1:9392" || c.DataDir != "/var/lib/glimpse/trial" {
		t.Errorf("the trial has:\n%s", c.Describe())
	}
	if c := load("--beside"); c.Trial || c.Notifications.TransportURL == "" || c.Listen.API != "127.0.0.1:9392" {
		t.Errorf("the node beside Glance has:\n%s", c.Describe())
	}
	if c := load("--beside --set listen.api=127.0.0.1:1"); c.Listen.API != "127.0.0.1:1" {
		t.Errorf("the address of --set became %s", c.Listen.API)
	}
	wantCommand(t, adopt+"--trial glance", 2, "name a copy")
	wantCommand(t, adopt+"--trial "+unreachableDatabase, 2, "only the name")
}
