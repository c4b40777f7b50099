//go:build servers

package loopback

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

const nobody = 65534 // also its group

// helperAddress makes the test binary a server that tells each client the decision of the guard.
const helperAddress = "LOOPBACK_TEST_ADDRESS"

func TestMain(m *testing.M) {
	if address := os.Getenv(helperAddress); address != "" {
		fmt.Println(tellDecisions(address))
		return
	}
	testenv.Main(m)
}

func tellDecisions(address string) error {
	_, _ = fmt.Scanln() // the test prepares the network first
	g := NewGuard()
	ln, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	fmt.Println("ready")
	for {
		conn, err := ln.Accept()
		if err != nil {
			return err
		}
		fmt.Fprint(conn, g.CheckClient(context.Background(), conn.LocalAddr(), conn.RemoteAddr()))
		conn.Close()
	}
}

func dialAs(t *testing.T, uid uint32, address string) (conn net.Conn) {
	t.Helper()
	testkit.Must(t, testenv.AsUser(t, uid, func() (err error) { conn, err = net.Dial("tcp", address); return err }))
	t.Cleanup(func() { conn.Close() })
	return conn
}

func TestGuardAcceptsRootItsUserAndItsGroup(t *testing.T) {
	if !hasSockDiag() {
		t.Error("the guard does not find sock_diag")
	}
	withEachSource(t, func(t *testing.T, g *Guard) {
		for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
			ln := listen(t, address)
			for _, c := range []struct {
				group, client uint32
				refusal       string
			}{
				{4000, 0, ""},
				{4000, 4001, ""},
				{nobody, nobody, ""},
				{4000, 4000, "not the user 4000. Use sudo, or add the user to the group 4000"},
				{0, nobody, "not the user nobody. Use sudo"},
			} {
				g.uid, g.gid = 4001, c.group
				dialAs(t, c.client, ln.Addr().String())
				err := checkClient(t, g, accept(t, ln))
				if (err == nil) != (c.refusal == "") || err != nil && !strings.HasSuffix(err.Error(), c.refusal) {
					t.Errorf("%s, %+v: %v", address, c, err)
				}
			}
		}
	})
}

func TestGroupsOfDirectoryAccountsCount(t *testing.T) {
	dir := t.TempDir()
	script := "#!/bin/sh\necho >>" + dir + "/calls\n[ $2 = 4002 ] && echo 100 4000\n"
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "id"), []byte(script), 0o755))
	t.Setenv("PATH", dir)
	g := NewGuard()
	g.gid, g.groups.known, g.groups.expires = 4000, map[uint32][]string{}, time.Now().Add(time.Hour)
	for range 3 {
		member, other := g.CheckUser(t.Context(), 4002), g.CheckUser(t.Context(), 4003)
		if member != nil || !IsOtherAccount(other) {
			t.Errorf("the member: %v; another account: %v", member, other)
		}
	}
	if calls, _ := os.ReadFile(filepath.Join(dir, "calls")); len(calls) != 2 {
		t.Errorf("%d programs have run for two accounts", len(calls))
	}
	g.groups.expires = time.Time{}
	t.Setenv("PATH", t.TempDir())
	if err := g.CheckUser(t.Context(), 4002); !IsOtherAccount(err) {
		t.Errorf("later, and without the program: %v", err)
	}
}

func TestGuardRefusesServerOfOtherAccount(t *testing.T) {
	withEachSource(t, func(t *testing.T, g *Guard) {
		var other net.Listener
		testkit.Must(t, testenv.AsUser(t, nobody, func() (err error) {
			other, err = net.Listen("tcp", "127.0.0.1:0")
			return err
		}))
		defer other.Close()
		if _, err := g.Dial(t.Context(), new(net.Dialer).DialContext, other.Addr().String()); !IsOtherAccount(err) {
			t.Errorf("the server of another account: %v", err)
		}
		conn, err := g.Dial(t.Context(), new(net.Dialer).DialContext, listen(t, "127.0.0.1:0").Addr().String())
		testkit.Must(t, err)
		conn.Close()
	})
}

func TestProtectedListenerClosesConnectionsOfOtherAccounts(t *testing.T) {
	var log testkit.Log
	ln := NewGuard().Protect(listen(t, "127.0.0.1:0"), slog.New(slog.NewTextHandler(&log, nil)))
	others := []net.Conn{dialAs(t, nobody, ln.Addr().String()), dialAs(t, nobody, ln.Addr().String())}
	if client, server := connect(t, ln); server.RemoteAddr().String() != client.LocalAddr().String() {
		t.Fatal("the listener has accepted another account")
	}
	for _, conn := range others {
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Error(err)
		}
	}
	if log.Count("not the user nobody") != 1 {
		t.Errorf("want one warning:\n%s", &log)
	}
}

// A runtime forwards a port from inside the network of the container, but remains the root of the machine.
func TestUserNamespaces(t *testing.T) {
	testenv.Need(t, "ip")
	const first, node = 100000, 500 // the id of the container's root on the machine, and that of the node in the container
	for name, c := range map[string]struct {
		flags             uintptr
		ids               int
		accepted, refused []uint32
	}{
		"host network": {syscall.CLONE_NEWPID, 65536, []uint32{first, first + node}, []uint32{0, nobody, first + 1}},
		"pod":          {syscall.CLONE_NEWNET | syscall.CLONE_NEWPID, 65536, []uint32{0, first}, []uint32{first + 1}},
		"few ids":      {syscall.CLONE_NEWNET, 1000, []uint32{0, first}, []uint32{first + 1}},
		"whole system": {syscall.CLONE_NEWNET, 65536, []uint32{first}, []uint32{first + nobody, first + 1}},
	} {
		t.Run(name, func(t *testing.T) {
			address, ids := testenv.FreeAddress(t), []syscall.SysProcIDMap{{HostID: first, Size: c.ids}}
			cmd := exec.CommandContext(t.Context(), "/proc/self/exe")
			cmd.Env, cmd.Dir = append(os.Environ(), helperAddress+"="+address), "/"
			cmd.SysProcAttr = &syscall.SysProcAttr{
				Cloneflags: syscall.CLONE_NEWUSER | c.flags, UidMappings: ids, GidMappings: ids,
				Credential: &syscall.Credential{Uid: node, Gid: node, NoSetGroups: true},
			}
			in, err := cmd.StdinPipe()
			testkit.Must(t, err)
			out, err := cmd.StdoutPipe()
			testkit.Must(t, errors.Join(err, cmd.Start()))
			t.Cleanup(func() { _ = cmd.Wait() })
			network := testenv.NamespaceOf(t, cmd.Process.Pid)
			if c.flags&syscall.CLONE_NEWNET != 0 {
				testkit.Must(t, network.Do(exec.Command("ip", "link", "set", "lo", "up").Run))
			}
			in.Close()
			if line, _ := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
				t.Fatal(line)
			}
			for _, uid := range slices.Concat(c.accepted, c.refused) {
				var conn net.Conn
				testkit.Must(t, network.Do(func() error { conn = dialAs(t, uid, address); return nil }))
				decision, err := io.ReadAll(conn)
				testkit.Must(t, err)
				want := slices.Contains(c.refused, uid)
				if strings.Contains(string(decision), Served) != want || !want && string(decision) != "<nil>" {
					t.Errorf("the account %d of the machine: %s", uid, decision)
				}
			}
		})
	}
}
