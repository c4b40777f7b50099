//go:build servers

package commands

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/setup/adopt"
)

func TestInvitationServesOneNode(t *testing.T) {
	prepareInviter(t, testenv.MariaDB(t))
	wantCommand(t, "cluster invite n1 --config source.yaml", 0, "")
	for _, name := range []string{"copy", "again"} {
		testkit.Must(t, os.Link("n1.invitation", name))
	}
	wantCommand(t, joinLine("n1.invitation", "one"), 0, "start the node")
	wantCommand(t, joinLine("copy", "two"), 1, "another machine has already joined")
	if exists("two/glimpse.yaml") || exists("two/data/node-key.pem") {
		t.Error("the second machine has files of the node")
	}
	wantCommand(t, joinLine("again", "one")+" --force", 0, "start the node")
}

func TestUpdateTestsTheLoginAndTheStores(t *testing.T) {
	database := testenv.MariaDB(t)
	m := joinForUpdates(t, database, "")
	before := m.files()
	u, err := url.Parse(database)
	testkit.Must(t, err)
	u.User = url.UserPassword(u.User.Username(), "dbsecret")
	m.update("--set registry.url="+u.String(), 6, "registry.url")
	m.update("--set stores.main.path="+m.dir+"/glimpse.yaml/images", 6, "stores.main")
	if !maps.Equal(before, m.files()) {
		t.Error("a refused update has changed files")
	}
	m.update("--set log.level=debug", 0, "replaced: log.level: info")
}

// "glimpse cluster cert" needs the file that "glimpse adopt" writes.
func TestAdoptWorksBeforeTheCertificateExists(t *testing.T) {
	dsn := testenv.MariaDB(t)
	prepareInviter(t, dsn)
	wantCommand(t, "db sync --config source.yaml", 0, "")
	conf := fmt.Sprintf("[database]\nconnection = mysql+pymysql%s\n[glance_store]\nfilesystem_store_datadir = %s\n",
		strings.TrimPrefix(dsn, "mysql"), t.TempDir())
	testkit.Must(t, os.WriteFile("glance-api.conf", []byte(conf), 0o600))
	_, errs := runWithReport(t, "adopt glance-api.conf -o new.yaml --user no-such-user --set data_dir=data --set auth.mode=none"+
		" --set listen.api=127.0.0.1:0 --set listen.ops=127.0.0.1:0 --set listen.peer=127.0.0.1:0 --set listen.gossip=127.0.0.1:0"+
		" --set cluster.label=prod --set cluster.keyring_file=gossip.keys"+
		" --set cluster.tls.ca=data/ca.pem --set cluster.tls.cert=data/node.pem --set cluster.tls.key=data/key.pem")
	if strings.Contains(errs, "these tests failed") || !strings.Contains(errs, "run glimpse cluster cert") {
		t.Fatal(errs)
	}
	wantCommand(t, "cluster cert --ca ca.pem --ca-key ca-key.pem --config new.yaml", 0, "")
	wantCommand(t, "serve --check --config new.yaml", 0, "")
}

// The packages run the node as its own user, and operators join as root, sometimes with a strict umask.
func TestUserOfNodeReadsWhatRootHasJoined(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can create files for other users")
	}
	u, err := user.Lookup("nobody")
	testkit.Must(t, err)
	nobody, err := credentialOf(u)
	testkit.Must(t, err)
	prepareInviter(t, unreachableDatabase)
	machine := t.TempDir()
	testkit.Must(t, errors.Join(os.Chmod(filepath.Dir(machine), 0o755), os.Chmod(machine, 0o755), os.Mkdir(machine+"/data", 0o750)))
	testkit.Must(t, os.Chown(machine+"/data", int(nobody.Uid), int(nobody.Gid)))
	wantCommand(t, "cluster invite n1 --config source.yaml --set stores.main.path=images", 0, "")
	defer syscall.Umask(syscall.Umask(0o077))
	wantCommand(t, joinLine("n1.invitation", machine)+" --no-connect --user nobody", 0, "")
	c, err := config.Load(machine+"/glimpse.yaml", nil, nil)
	testkit.Must(t, err)
	for _, file := range []string{c.File, c.Auth.PolicyFile, c.Cluster.TLS.Key, c.Cluster.KeyringFile, datadir.IDFile(c.DataDir)} {
		info, err := os.Stat(file)
		testkit.Must(t, err)
		if !canUse(t.Context(), nobody, adopt.Path{Path: file}) || info.Mode().Perm()&0o007 != 0 {
			t.Errorf("%s is not private to the node: %v", file, info.Mode())
		}
	}
}

// A new machine often has another version than the node that invites it. Both versions know that an invitation is used.
func TestInvitationsWorkBetweenVersions(t *testing.T) {
	programs := []string{testenv.BuildRelease(t, testenv.LastRelease(t)).Binary, testenv.Binary(t)}
	prepareInviter(t, testenv.MariaDB(t))
	for i, inviter := range programs {
		name := fmt.Sprint("n", i)
		testenv.Run(t, nil, inviter, "cluster", "invite", name, "--config", "source.yaml")
		testkit.Must(t, os.Link(name+".invitation", name+".copy"))
		testenv.Run(t, nil, programs[1-i], strings.Fields(joinLine(name+".invitation", name))...)
		testenv.Run(t, nil, inviter, "serve", "--check", "--config", name+"/glimpse.yaml")
		_, err := testenv.TryRun(t, nil, inviter, strings.Fields(joinLine(name+".copy", name+"-second"))...)
		if err == nil || !strings.Contains(err.Error(), "another machine has already joined") {
			t.Errorf("the second use of %s: %v", name, err)
		}
	}
}
