package commands

import (
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cluster/membership"
	"glimpse/cmd/glimpse/config/datadir"
)

// joinedMachine is the folder of the node n1.
type joinedMachine struct {
	t             *testing.T
	dir, id, join string
}

// joinForUpdates uses --update for the first join too, as a script does.
func joinForUpdates(t *testing.T, database, joinFlags string) joinedMachine {
	prepareInviter(t, database)
	m := joinedMachine{t: t, dir: t.TempDir()}
	m.join = joinLine("n1.invitation", m.dir) + " --update " + joinFlags
	m.update("", 0, "start the node")
	var err error
	m.id, err = datadir.ReadID(m.dir + "/data")
	testkit.Must(t, err)
	return m
}

func (m joinedMachine) update(inviteFlags string, code int, want string) {
	m.t.Helper()
	wantCommand(m.t, "cluster invite n1 --config source.yaml --id="+m.id+" "+inviteFlags, 0, "")
	wantCommand(m.t, m.join, code, want)
}

func (m joinedMachine) files() map[string]string {
	all := map[string]string{}
	testkit.Must(m.t, fs.WalkDir(os.DirFS(m.dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		text, err := os.ReadFile(filepath.Join(m.dir, name))
		all[name] = string(text)
		return err
	}))
	return all
}

// listenTLS returns the flags for HTTPS with the files of the machine.
func (m joinedMachine) listenTLS() string {
	return " --set listen.tls.address=127.0.0.1:0 --set listen.tls.cert=" + m.dir + "/tls.pem" +
		" --set listen.tls.key=" + m.dir + "/tls-key.pem"
}

func TestUpdateKeepsIDAndKeysOfCluster(t *testing.T) {
	m := joinForUpdates(t, unusedDatabase, "--no-connect")
	wantCommand(t, "cluster init --label prod --dir next", 0, "")
	nextCA, err := os.ReadFile("next/ca.pem")
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(m.dir+"/data/ca.pem", append(nextCA, m.files()["data/ca.pem"]...), 0o644))
	testkit.Must(t, os.WriteFile(m.dir+"/data/gossip.keys", []byte(membership.NewKey()+"\n"), 0o600))
	before := m.files()
	https := testkit.SelfSigned(t, "n1").File()
	m.update("--set log.level=debug --tls "+https+m.listenTLS(), 0, "replaced: log.level: info")
	after := m.files()
	for name, isKept := range map[string]bool{
		"data/node-id": true, "data/gossip.keys": true, "data/ca.pem": true,
		"data/node.pem": false, "data/node-key.pem": false, "glimpse.yaml": false, "tls.pem": false,
	} {
		if (before[name] == after[name]) != isKept {
			t.Errorf("%s must be kept: %t", name, isKept)
		}
	}
	wantMode(t, m.dir+"/tls.pem", 0o600)
	wantMode(t, m.dir+"/tls-key.pem", 0o600)
	wantCommand(t, "serve --check --config "+m.dir+"/glimpse.yaml", 0, "")

	for _, name := range []string{"glimpse.yaml", "tls.pem", "data/node.pem"} {
		testkit.Must(t, os.WriteFile(filepath.Join(m.dir, name), []byte("broken"), 0o600))
	}
	m.update("--tls "+https+m.listenTLS(), 0, "wrote")
	wantCommand(t, "serve --check --config "+m.dir+"/glimpse.yaml", 0, "")
}

func TestWrongUpdateChangesNothing(t *testing.T) {
	m := joinForUpdates(t, unusedDatabase, "--no-connect")
	unlock, err := datadir.Lock(m.dir + "/data") // as a running node does
	testkit.Must(t, err)
	defer func() { testkit.Must(t, unlock()) }()
	busy, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer busy.Close()
	before := m.files()
	wantCommand(t, "cluster init --label prod --dir other", 0, "")
	policy := testkit.TempFile(t, []byte("[broken"))
	https := "--tls " + testkit.SelfSigned(t, "n1").File() + m.listenTLS()

	m.update(https+" --set auth.policy_file="+policy, 6, "nothing was changed")
	m.update(m.listenTLS(), 6, "listen.tls")
	m.update(https+" --set listen.tls.cert="+m.dir+"/missing/tls.pem", 1, "listen.tls")
	m.update("--dir other", 6, "no trusted CA")
	m.update("--set listen.api="+busy.Addr().String(), 1, "listen.api")
	m.update("--set registry.url="+unusedDatabase+"2", 2, "registry.url")
	m.update("--set stores.main.zone=far --set stores.new.type=file --set stores.new.path=new "+
		"--set stores.new.shared=true", 2, "lacks the store main")
	m.update("--set trial=true", 2, "trial")
	m.update("--set api.metadata_encryption_key=0123456789abcdef", 2, "api.metadata_encryption_key")
	wantCommand(t, "cluster invite n1 --config source.yaml", 0, "")
	wantCommand(t, m.join, 1, "--id "+m.id)
	wantCommand(t, m.join+" --set data_dir="+m.dir+"/other", 2, "data_dir")
	wantCommand(t, "cluster invite n2 --config source.yaml --id "+m.id, 0, "")
	rename := strings.Replace(m.join, "n1.invitation", "n2.invitation", 1)
	wantCommand(t, rename, 2, "node n1, and the invitation changes node.name")
	if !maps.Equal(before, m.files()) {
		t.Error("a refused update has changed files")
	}
	wantCommand(t, rename+" --force", 0, "replaced: node.name: n1")
}

func TestPlainJoinKeepsCertificateOfMachine(t *testing.T) {
	prepareInviter(t, unusedDatabase)
	m := joinedMachine{t: t, dir: t.TempDir()}
	testkit.Must(t, os.WriteFile(m.dir+"/tls.pem", []byte("former"), 0o600))
	before, https := m.files(), testkit.SelfSigned(t, "n1").File()
	wantCommand(t, "cluster invite n1 --config source.yaml --tls "+https+m.listenTLS(), 0, "")
	join := joinLine("n1.invitation", m.dir) + " --no-connect"
	wantCommand(t, join, 2, "tls.pem exists")
	if !maps.Equal(m.files(), before) {
		t.Error("a refused join has changed files")
	}
	wantCommand(t, join+" --force", 0, "start the node")
}

func TestInviteRefusesWrongCertificateForHTTPS(t *testing.T) {
	prepareInviter(t, unusedDatabase)
	const invite = "cluster invite n1 --config source.yaml --tls "
	listen, good := joinedMachine{dir: "/etc/glimpse"}.listenTLS(), testkit.SelfSigned(t, "n1")
	cert, err := os.ReadFile("ca.pem")
	testkit.Must(t, err)
	key, err := os.ReadFile("ca-key.pem")
	testkit.Must(t, err)
	wantCommand(t, invite+testkit.TempFile(t, nil)+listen, 1, "--tls")
	wantCommand(t, invite+testkit.TempFile(t, good.Cert)+listen, 1, "--tls")
	wantCommand(t, invite+testkit.SelfSigned(t, "n1", testkit.Expired).File()+listen, 1, "expired")
	wantCommand(t, invite+testkit.TempFile(t, append(cert, key...))+listen, 1, "key of the CA")
	wantCommand(t, invite+good.File(), 1, "needs listen.tls")
	wantCommand(t, "cluster invite n1 n2 --tls "+good.File(), 2, "one node")
	if exists("n1.invitation") {
		t.Error("a failed command has left a file")
	}
}
