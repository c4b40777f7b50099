package node

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/ops/doctor"
	"glimpse/cmd/glimpse/ops/opsapi"
)

// forwardTCP returns an address that passes on only TCP, like a published port of a container.
func forwardTCP(t *testing.T, to string) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() { ln.Close(); running.Wait() })
	running.Go(func() {
		for in, err := ln.Accept(); err == nil; in, err = ln.Accept() {
			out, err := net.Dial("tcp", to)
			if err != nil {
				in.Close()
				continue
			}
			running.Go(func() { io.Copy(out, in); out.Close() })
			running.Go(func() { io.Copy(in, out); in.Close() })
		}
	})
	return ln.Addr().String()
}

func TestDoctorNamesMistakesOfTheNetwork(t *testing.T) {
	t.Parallel()
	var all sync.WaitGroup
	defer all.Wait()
	runBeside(t, &all, "name was copied", func(t *testing.T) {
		c := newClinic(t)
		a := c.start("a", inCluster)
		c.start("b", inCluster, "node.name=a")
		expectFinding(t, a.examine(), doctor.SameName, "have the same name a")
	})
	runBeside(t, &all, "UDP is blocked", func(t *testing.T) {
		c, gossip := newClinic(t), testenv.FreeAddress(t)
		announced := forwardTCP(t, gossip)
		a := c.start("a", inCluster)
		c.start("b", inCluster)
		c.start("c", inCluster, "listen.gossip="+gossip, "cluster.advertise.gossip="+announced)
		r := a.examine()
		expectFinding(t, r, doctor.UDPBlocked, "[c] the gossip between c and a, b gets no answer by UDP")
		if strings.Count(fmt.Sprint(r.Findings), "by UDP") != 1 {
			t.Errorf("want one finding for one firewall: %+v", r.Findings)
		}
	})
	runBeside(t, &all, "loopback address of another machine", func(t *testing.T) {
		c := newClinic(t)
		a := c.start("a", "cluster.label=two")
		c.start("b", "cluster.label=two", "cluster.join=["+a.cluster.members.Address()+"]", "cluster.advertise.peer="+a.config.Listen.Peer)
		testkit.WaitUntil(t, "the nodes know each other", func() bool { return len(a.cluster.Others()) == 1 })
		client, err := opsapi.NewRemoteClient(a.ops.ln.Addr().String(), opsapi.Credentials{})
		testkit.Must(t, err)
		defer client.Close()
		r, err := client.Examine(t.Context())
		testkit.Must(t, err)
		expectFinding(t, r, doctor.LoopbackAddress, "[b] node b announces the loopback address")
		if slices.ContainsFunc(r.Findings, opsapi.IsSilence) {
			t.Errorf("the cause does not replace the silence: %+v", r.Findings)
		}
	})
}
