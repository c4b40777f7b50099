//go:build servers

package main

import (
	"os"
	"os/exec"
	"runtime"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// The test runs itself in a new process, because lowerClients can't be undone.
func TestClientsHaveLowerPriorityThanServers(t *testing.T) {
	const inner = "BENCH_LOWER_CLIENTS"
	if os.Getenv(inner) == "" {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), inner+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	if err := lowerClients(); err != nil {
		t.Fatal(err)
	}
	var clients sync.WaitGroup
	for range 20 { // more than the threads that exist already
		ready := make(chan struct{})
		clients.Go(func() {
			runtime.LockOSThread()
			defer close(ready)
			if low, err := hasLowPriority(unix.Gettid()); !low || err != nil {
				t.Errorf("a client has the usual priority (%v)", err)
			}
		})
		<-ready
	}
	clients.Wait()
	server := exec.Command("sleep", "60")
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = server.Process.Kill(), server.Wait() }()
	if low, err := hasLowPriority(server.Process.Pid); low || err != nil {
		t.Errorf("the server has the priority of the clients (%v)", err)
	}
}
