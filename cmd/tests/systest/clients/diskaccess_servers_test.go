//go:build servers

package clients

import (
	"context"
	"crypto/sha1"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// startNodeWithDisk returns a node and the id of its image. The tests that call it act for other users and groups.
func startNodeWithDisk(t *testing.T) (p nodetest.CommandRunner, id string) {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root can act for other users")
	}
	n := testenv.Glimpse(t)
	api, file := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "disk")
	nodetest.WriteRandom(t, file, 1<<20)
	id = api.Create("private", "raw")
	api.Upload(id, file)
	return nodetest.CommandRunner{T: t, Endpoint: n.URL("")}, id
}

func TestSocketOfAttachIsOnlyForUserAndGroup(t *testing.T) {
	t.Parallel()
	p, id := startNodeWithDisk(t)
	group, err := user.LookupGroupId("1")
	testkit.Must(t, err)
	for flags, want := range map[string]string{"": "Srw------- 0", "--group " + group.Name: "Srw-rw---- 1"} {
		dir := t.TempDir()
		socket := filepath.Join(dir, "s")
		args := append([]string{"attach", id, "--folder", filepath.Join(dir, "data"), "--socket", socket}, strings.Fields(flags)...)
		a := &nodetest.Attached{T: t, Runner: p, Args: args}
		a.Start()
		t.Cleanup(a.Stop)
		info, err := os.Stat(socket)
		testkit.Must(t, err)
		if got := fmt.Sprint(info.Mode(), info.Sys().(*syscall.Stat_t).Gid); got != want {
			t.Errorf("%q: mode and group are %s, want %s", flags, got, want)
		}
	}
}

func TestOnlyUsersOfFlagReadMountedDisk(t *testing.T) {
	t.Parallel()
	testenv.NeedFile(t, "/dev/fuse")
	p, id := startNodeWithDisk(t)
	cache := t.TempDir()
	testkit.Must(t, os.Chmod(cache, 0o755))
	testkit.Must(t, os.Chmod(filepath.Dir(cache), 0o755))
	mount := p.Command(context.WithoutCancel(t.Context()), "mount", cache, "--data", filepath.Join(t.TempDir(), "data"), "--user", "1234")
	mount.Stderr = os.Stderr
	testkit.Must(t, mount.Start())
	t.Cleanup(func() {
		testkit.Must(t, mount.Process.Signal(syscall.SIGTERM))
		if err := mount.Wait(); err != nil {
			t.Error(err)
		}
	})
	disk := filepath.Join(cache, fmt.Sprintf("%x", sha1.Sum([]byte(id))))
	testkit.WaitUntil(t, "the disk exists", func() bool { _, err := os.Stat(disk); return err == nil })
	for uid, want := range map[uint32]bool{1234: true, 1235: false} {
		read := exec.CommandContext(t.Context(), "head", "-c1", disk)
		read.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
		if err := read.Run(); (err == nil) != want {
			t.Errorf("the user %d may read the disk: want %v, got the error %v", uid, want, err)
		}
	}
}

// The file counts also if the login has another source.
func TestMountOffersNoDiskWhileNovaUsesCeph(t *testing.T) {
	t.Parallel()
	testenv.NeedFile(t, "/dev/fuse")
	p, id := startNodeWithDisk(t)
	cache, config := testenv.MountPoint(t), filepath.Join(t.TempDir(), "nova.conf")
	testkit.Must(t, os.WriteFile(config, []byte("[libvirt]\nimages_type = rbd\n"), 0o600))
	var log testkit.Log
	ctx := context.WithoutCancel(t.Context())
	mount := p.Command(ctx, "mount", cache, "--data", t.TempDir(), "--nova-config", config)
	mount.Stderr = &log
	testkit.Must(t, mount.Start())
	t.Cleanup(func() {
		testkit.Must(t, mount.Process.Signal(syscall.SIGTERM))
		testkit.Must(t, mount.Wait())
	})
	testkit.WaitForLines(t, log.String, "no new images are offered", "images_type")
	disk := filepath.Join(cache, fmt.Sprintf("%x", sha1.Sum([]byte(id))))
	if _, err := os.Stat(disk); !os.IsNotExist(err) {
		t.Errorf("Nova finds the image: %v", err)
	}
	testkit.Must(t, os.WriteFile(config, nil, 0o600))
	testkit.WaitUntil(t, "the disk exists", func() bool { _, err := os.Stat(disk); return err == nil })
}
