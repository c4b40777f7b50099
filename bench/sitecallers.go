package main

import (
	_ "embed"
	"encoding/json"
	"os"
	"os/exec"

	"glimpse/bench/testenv"
)

//go:embed sitecallers.py
var siteCallersProgram string

// callers are the hosts of Nova or Cinder at one site. They have started, so that a measurement does not contain
// Python's imports.
type callers struct {
	l       *workload
	in      *json.Encoder
	out     *json.Decoder
	running int
}

// callerRequest is the work for some hosts.
type callerRequest struct {
	Action string // boot, snapshot or volume
	Hosts  int
	API    string
	Image  string
	Roles  string
	Store  string // Nova's images_rbd_glance_store_name; with "", Nova asks for no copy
}

// callerResult is the result of one host.
type callerResult struct {
	Clone           bool
	Image, Location string // of a snapshot
	Error           string
}

// startCallers starts the hosts of a service. Nova is installed beside InstalledGlance, and Cinder beside NewestGlance.
func (l *workload) startCallers(at *cephSite, service string, beside *testenv.GlanceRelease) *callers {
	command := beside.Command(l, "/usr/bin/python3", "-W", "ignore", "-c", siteCallersProgram, service, at.ceph.Conf, l.TempDir())
	cmd := exec.CommandContext(l.ctx, command[0], command[1:]...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "no_proxy=*"), os.Stderr
	stdin, err := cmd.StdinPipe()
	l.check(err)
	stdout, err := cmd.StdoutPipe()
	l.check(err)
	at.Do(func() { l.check(cmd.Start()) })
	l.Cleanup((&process{cmd}).kill)
	c := &callers{l: l, in: json.NewEncoder(stdin), out: json.NewDecoder(stdout), running: 1}
	c.wait()
	return c
}

func (c *callers) begin(r callerRequest) *callers {
	c.l.check(c.in.Encode(r))
	c.running = r.Hosts
	return c
}

// wait waits for the hosts of the last request. Each host must succeed.
func (c *callers) wait() []callerResult {
	all := make([]callerResult, c.running)
	for i := range all {
		if c.l.check(c.out.Decode(&all[i])); all[i].Error != "" {
			c.l.Fatal(all[i].Error)
		}
	}
	return all
}

// countClones waits like wait, and returns how many of the disks are clones.
func (c *callers) countClones() (n float64) {
	for _, r := range c.wait() {
		if r.Clone {
			n++
		}
	}
	return n
}
