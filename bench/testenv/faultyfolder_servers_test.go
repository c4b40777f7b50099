//go:build servers

package testenv

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"glimpse/bench/testkit"
)

func TestFaultyFolderRefusesCalls(t *testing.T) {
	f := NewFaultyFolder(t, t.TempDir())
	for _, c := range []struct {
		fault               FolderFault
		read, write, remove error
	}{
		{FolderFault{}, nil, nil, nil},
		{FolderFault{Errno: syscall.ESTALE}, syscall.ESTALE, syscall.ESTALE, syscall.ESTALE},
		{FolderFault{Full: true}, nil, syscall.ENOSPC, nil},
		{FolderFault{ReadOnly: true}, nil, syscall.EROFS, syscall.EROFS},
		{FolderFault{NotMounted: true}, syscall.ENOENT, syscall.EACCES, syscall.ENOENT},
	} {
		f.Heal()
		path := f.Path + "/file"
		writeFile(t, path, "data")
		f.Set(c.fault)
		_, read := os.ReadFile(path)
		write := os.WriteFile(path, []byte("new"), 0o600)
		remove := os.Remove(path)
		if !errors.Is(read, c.read) || !errors.Is(write, c.write) || !errors.Is(remove, c.remove) {
			t.Errorf("%+v: read: %v; write: %v; remove: %v", c.fault, read, write, remove)
		}
	}
}

func TestSilentFolderHoldsCallsUntilHealedOrKilled(t *testing.T) {
	f := NewFaultyFolder(t, t.TempDir())
	for _, fault := range []FolderFault{{Silent: true}, {SilentData: true}} {
		f.Set(fault)
		start := func(name string) *exec.Cmd {
			writeFile(t, f.Dir+"/"+name, "data")
			cmd := exec.Command("cat", f.Dir+"/"+name)
			ShowFolders(cmd, f)
			check(t, cmd.Start())
			return cmd
		}
		killed, patient := start("a"), start("b")
		testkit.WaitUntil(t, "both programs wait", func() bool { return f.Counts().Waiting == 2 })
		check(t, killed.Process.Signal(syscall.SIGTERM))
		killed.Wait()
		f.Heal()
		check(t, patient.Wait())
	}
	if read := f.Counts().Read; read != 8 {
		t.Errorf("the programs have read %d bytes, want 8", read)
	}
}

func TestProgramWithMappedFileEndsInSilentFolder(t *testing.T) {
	f := NewFaultyFolder(t, t.TempDir())
	cmd := exec.Command(program(t, "sqlite3"), "-cmd", "PRAGMA journal_mode=WAL; CREATE TABLE t (a)", "-cmd", ".once "+f.Dir+"/ready", f.Path+"/db")
	_, err := cmd.StdinPipe()
	check(t, errors.Join(err, cmd.Start()))
	testkit.WaitUntil(t, "the table exists", func() bool {
		_, err := os.Stat(f.Dir + "/ready")
		return err == nil
	})
	f.Set(FolderFault{Silent: true})
	check(t, cmd.Process.Kill())
	cmd.Wait()
}
