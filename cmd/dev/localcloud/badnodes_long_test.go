//go:build long

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"glimpse/bench/testkit"
)

// useBadNodes adds two nodes that Nova can't use: one has a closed port, and one a certificate that Nova does not trust. All servers
// start, and only one download fails. Nova's scheduler then chooses the other hypervisor.
func (u *user) useBadNodes() {
	u.startNode("closed", 9400, "cluster.advertise.api=127.0.0.3:9492")
	u.startNode("untrusted", 9500, "listen.tls.cert=/etc/cloud/foreign.pem", "listen.tls.key=/etc/cloud/foreign.pem.key")
	u.t.Cleanup(func() { u.output("glimpse cluster retry-direct") })
	n, boots := names(), 0
	boot := func() {
		// The load balancer chooses a node at random, so each node gets its turn long before this limit.
		if boots++; boots > 50 {
			u.t.Fatalf("the status does not name both bad nodes, or no client arrives: %s", u.output("glimpse top --once"))
		}
		ctx, cancel := context.WithTimeout(u.t.Context(), stepLimit)
		defer cancel()
		u.ctx = ctx
		name := n(fmt.Sprint("bad", boots))
		u.upload(name, "small.raw", "--disk-format raw") // Nova downloads an image only once
		u.boot(name, "boot 1 of", "--image "+name)
		u.openstack("server delete --wait %s", name)
		u.openstack("image delete %s", name)
	}
	u.run(1, fmt.Sprintf("cd %s; qemu-img convert -O raw %s small.raw", u.c.dir, guestFile))
	failedBefore := u.countInLogs("nova-compute", failedStart)
	for status := ""; !strings.Contains(status, "did not arrive") || !strings.Contains(status, "did not trust its certificate"); {
		boot()
		status = u.output("glimpse cluster status")
	}
	for range 2 {
		for before := u.arrivals(); u.arrivals() == before; { // the good node still gets direct downloads
			boot()
		}
	}
	if failed := u.countInLogs("nova-compute", failedStart) - failedBefore; failed != 1 {
		u.t.Errorf("%d of %d downloads have failed, want 1", failed, boots)
	}
	u.t.Logf("%d servers have started", boots)
}

// failedStart is in the log of nova-compute once for each failed start.
const failedStart = "Instance failed to spawn"

// startNode starts another node of the cluster until the end of the test. Its ports are base+91 to base+95.
func (u *user) startNode(name string, base int, sets ...string) {
	address := func(port int) string { return fmt.Sprint("127.0.0.1:", base+port) }
	args := []string{"setpriv", "--reuid=glimpse", "--regid=glimpse", "--init-groups", "glimpse", "serve"}
	for _, set := range append([]string{
		"node.name=" + name, "data_dir=/var/lib/glimpse/" + name, "cache.memory.size=128MiB", "cache.disk.size=256MiB",
		"listen.tls.address=" + address(91), "listen.api=" + address(92), "listen.peer=" + address(93), "listen.ops=" + address(94),
		"listen.gossip=" + address(95),
	}, sets...) {
		args = append(args, "--set", set)
	}
	log, err := os.Create(filepath.Join(u.c.dir, "log", "machine1-glimpse-"+name+".log"))
	testkit.Must(u.t, err)
	defer log.Close()
	cmd := u.c.command(context.WithoutCancel(u.t.Context()), nil, args...)
	cmd.Stdout, cmd.Stderr = log, log
	testkit.Must(u.t, cmd.Start())
	u.t.Cleanup(func() {
		u.run(1, "glimpse cluster drain "+name+" --set listen.ops="+address(94))
		if u.t.Failed() {
			_ = cmd.Process.Kill() // ends only the wait; the node ends with the cloud
		}
		_ = cmd.Wait() // the drain has reported any error
	})
	u.run(1, fmt.Sprintf("until glimpse cluster status | grep -q '%s .* ready'; do sleep 1; done", name))
}

// output runs a shell script on the first machine. Commands that report problems can have an exit code.
func (u *user) output(script string) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.t.Context()), stepLimit)
	defer cancel()
	out, _ := u.c.command(ctx, nil, "sh", "-c", script).CombinedOutput()
	return string(out)
}

// arrivals returns the line of the metric that counts the direct downloads of the good node.
func (u *user) arrivals() string {
	const metrics = `python3 -c 'import urllib.request as r; print(r.urlopen("http://127.0.0.1:9294/metrics").read().decode())'`
	return u.output(metrics + " | grep ^glimpse_direct_arrivals_total")
}

// countInLogs counts a text in the logs of a service on both machines.
func (u *user) countInLogs(service, text string) (count int) {
	for _, machine := range []string{"machine1", "machine2"} {
		log, err := os.ReadFile(filepath.Join(u.c.dir, "log", machine+"-"+service+".log"))
		testkit.Must(u.t, err)
		count += strings.Count(string(log), text)
	}
	return count
}
