//go:build servers

package commands

import (
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// Root starts the node for another user, so the process changes the ids of its threads.
func TestNodeStartsAndStopsWithSilentFolder(t *testing.T) {
	i, folder := newInstallation(t), testenv.NewFaultyFolder(t, t.TempDir())
	folder.Set(testenv.FolderFault{Silent: true})
	cmd := i.command("serve --set stores.main.timeout=1s --set stores.main.path=" + folder.Path + "/images")
	var log testkit.Log
	cmd.Stderr = &log
	testkit.Must(t, cmd.Start())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	log.WaitFor(t, "msg=serving")
	testkit.Must(t, cmd.Process.Signal(syscall.SIGTERM))
	testkit.WaitUntil(t, "the end of the node", func() bool { return len(ended) > 0 })
	testkit.Must(t, <-ended)
}
