package doctor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry"
	"glimpse/registry/sqlstore"

	"golang.org/x/sys/unix"
	"kernel.org/pub/linux/libs/security/libcap/psx"
)

// expectOnly requires one finding with the text, or none for "".
func expectOnly(t *testing.T, name string, r Report, text string) {
	t.Helper()
	if len(r.Findings) != min(len(text), 1) || !strings.Contains(fmt.Sprint(r.Findings), text) {
		t.Errorf("%s: want %q: %+v", name, text, r)
	}
}

func TestLoopbackAddressIsNamedOnlyIfItFails(t *testing.T) {
	const local, local2, far, far2 = "127.0.0.1:1", "127.0.0.1:2", "192.0.2.1:1", "192.0.2.2:1"
	peer := func(name, gossip, address string, inGossip bool) Peer {
		return Peer{ID: name, Name: name, Address: address, Gossip: gossip, InGossip: inGossip}
	}
	for name, c := range map[string]struct {
		self, other Peer
		fails       bool
		want        string
	}{
		"peer address":          {peer("a", far, far, true), peer("b", far2, local, true), true, "cluster.advertise.peer"},
		"gossip address":        {peer("a", far, far, true), peer("b", local, far2, true), true, "cluster.advertise.gossip"},
		"outside of the gossip": {peer("a", far, far, true), peer("b", local, local, false), false, "node b announces"},
		"own gossip address":    {peer("a", local, far, true), peer("b", far2, far2, false), false, "node a announces"},
		"defaults on both":      {peer("a", local, local, true), peer("b", local, local, false), false, "listen.gossip"},
		"one machine":           {peer("a", far, far, true), peer("b", local, local, true), false, ""},
		"failed on one machine": {peer("a", local, local, true), peer("b", local2, local2, true), true, ""},
		"firewall":              {peer("a", far, far, true), peer("b", far2, far2, true), true, ""},
	} {
		var r Report
		Network{
			Peers:         func(context.Context) (Peer, []Peer) { return c.self, []Peer{c.other} },
			IsSilentByUDP: func(context.Context, string) bool { return c.fails },
			IsReachable:   func(context.Context, string) bool { return !c.fails },
		}.check(t.Context(), &r)
		expectOnly(t, name, r, c.want)
	}
}

func TestSilentOrStoppingNodeIsNoTwinAndHasNoFirewall(t *testing.T) {
	c := Cluster{Members: []Member{{ID: "1", Name: "a"}, {ID: "2", Name: "a"}, {ID: "3", Name: "a", Stopping: true}}}
	results := []Examination{{answered: true, SilentByUDP: []string{"2"}}, {}, {answered: true}}
	var r Report
	c.findSameNames(results, &r)
	c.findBlockedUDP(results, &r)
	expectOnly(t, "replaced node", r, "")
}

func TestConnectionLimitIsComparedWithTheNodes(t *testing.T) {
	for _, c := range []struct {
		limit, members, clients int
		want                    string
	}{
		{151, 3, 0, ""},
		{151, 30, 0, ""},
		{151, 3, 100, ""},
		{0, 3, 0, ""},
		{20, 3, 0, "can need 27"},
		{5, 0, 0, "can need 9"},
		{151, 3, 200, "can need 227"},
	} {
		rows := append(make([]registry.NodeRow, c.members), slices.Repeat([]registry.NodeRow{{Role: "client"}}, c.clients)...)
		var r Report
		findLowConnectionLimit(sqlstore.Access{ConnectionLimit: c.limit}, rows, 8, &r)
		expectOnly(t, fmt.Sprint(c), r, c.want)
	}
}

func TestReadOnlyFileSystemNamesReadWritePaths(t *testing.T) {
	err := fmt.Errorf("/srv can't be written: %w", syscall.EROFS)
	expectOnly(t, "store", storeCheck("main", func(context.Context, *Report) error { return err }).run(t.Context()), "ReadWritePaths")
	var r Report
	findStartErrors(&r, errors.Join(err, errors.New("another error")))
	if strings.Count(fmt.Sprint(r.Findings), "ReadWritePaths") != 1 {
		t.Errorf("%+v", r.Findings)
	}
}

// publicFolder returns a folder that all users can enter.
func publicFolder(t *testing.T) string {
	dir, err := os.MkdirTemp("/tmp", "glimpse-doctor-")
	testkit.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	testkit.Must(t, os.Chmod(dir, 0o755))
	return dir
}

func TestUnreadableImageFileIsNamed(t *testing.T) {
	dir := publicFolder(t)
	for name, mode := range map[string]os.FileMode{"open": 0o644, "closed": 0} {
		testkit.Must(t, errors.Join(os.WriteFile(filepath.Join(dir, name), nil, mode), os.Chmod(filepath.Join(dir, name), mode)))
	}
	// Root reads every file, so all threads get another user.
	defer psx.Syscall3(unix.SYS_SETFSUID, uintptr(os.Geteuid()), 0, 0)
	psx.Syscall3(unix.SYS_SETFSUID, 65534, 0, 0)
	for names, want := range map[string]string{"open deleted": "", "open closed": dir + "/closed"} {
		var n Node
		n.FilesIn = func(context.Context, *sqlstore.DB, string, int) ([]string, error) { return strings.Fields(names), nil }
		var r Report
		n.findUnreadableFiles(t.Context(), "main", []string{dir}, &r)
		expectOnly(t, names, r, want)
	}
}

func TestKeyThatAllUsersCanReadIsNamed(t *testing.T) {
	for name, c := range map[string]struct {
		folder, file os.FileMode
		inContainer  bool
		want         string
		notes        int
	}{
		"open":           {0o755, 0o644, false, "cluster.tls.key", 0},
		"for a group":    {0o755, 0o640, false, "", 0},
		"closed folder":  {0o750, 0o644, false, "", 1},
		"mounted secret": {0o755, 0o644, true, "", 1},
	} {
		var conf config.Config
		dir := publicFolder(t)
		conf.Cluster.TLS.Key = filepath.Join(dir, "key.pem")
		testkit.Must(t, os.WriteFile(conf.Cluster.TLS.Key, nil, 0o600))
		testkit.Must(t, errors.Join(os.Chmod(conf.Cluster.TLS.Key, c.file), os.Chmod(dir, c.folder)))
		var r Report
		findOpenKeys(conf, c.inContainer, &r)
		if expectOnly(t, name, r, c.want); len(r.Notes) != c.notes {
			t.Errorf("%s: %+v", name, r.Notes)
		}
	}
}
