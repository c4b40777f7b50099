package testenv

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"uuid"
)

// CephCluster is a real Ceph cluster with one monitor and one OSD, with cephx and without a
// manager. The OSD keeps its objects in memory, or on disk if GLIMPSE_LONG is set.
type CephCluster struct {
	Conf    string // a ceph.conf for clients, which names the keyring
	Keyring string // of client.admin and of the other users
	User    string // a user with the rights on Pool that Ceph's documentation gives to Glance
	Pool    string // pool for images, with one replica
	FSID    string

	dir      string
	mon, osd *process
	pools    []string // pools of NewPool
}

var cephPrograms = []string{"ceph-mon", "ceph-osd", "ceph", "rados", "rbd", "monmaptool", "ceph-authtool"}

// Ceph returns the cluster of the test process.
var Ceph = shared(NewCeph)

const cephConf = `[global]
fsid = %[2]s
mon host = [v2:%[3]s,v1:%[4]s]
public addr = %[6]s
cluster addr = %[6]s
ms bind ipv6 = false
auth cluster required = cephx
auth service required = cephx
auth client required = cephx
auth allow insecure global id reclaim = false
keyring = %[1]s/admin.keyring
run dir = %[1]s/run
admin socket = %[1]s/run/$name.$pid.asok
crash dir = %[1]s/log
log file = %[1]s/log/$name.log
log to stderr = false
mon cluster log file = %[1]s/log/cluster.log
pid file =
osd pool default size = 1
osd pool default min size = 1
osd pool default pg num = 8
osd pool default pgp num = 8
osd pool default pg autoscale mode = off
# If the only OSD pauses for longer than its read lease, Ceph 16 answers no read again. The default lease is 16 s.
osd pool default read lease ratio = 90
osd crush chooseleaf type = 0
mon allow pool size one = true
mon allow pool delete = true
mon max pg per osd = 1000
paxos propose interval = 0.05
rbd default features = 61
[mon]
mon data = %[1]s/mon
mon initial members = a
mon cluster log to file = false
mon data avail warn = 2
mon data avail crit = 1
[osd]
osd data = %[1]s/osd
%[5]sosd class default list = *
osd class load list = *
keyring = %[1]s/osd/keyring
[client]
log file =
admin socket =
`

const cephInMemory = `osd objectstore = memstore
memstore device bytes = 8589934592
`

// cephOnDisk supports images that are larger than the memory but consist mostly of zeros.
const cephOnDisk = `osd objectstore = bluestore
bluestore block size = 64424509440
bluestore compression mode = force
bluestore compression algorithm = lz4
osd memory target = 1073741824
`

// NewCeph starts a further cluster, which stops at the end of the test.
func NewCeph(t testing.TB) *CephCluster { return newCephAt(t, FreeAddress(t), FreeAddress(t)) }

// newCephAt starts a cluster whose monitor has these addresses for the two versions of Ceph's protocol.
func newCephAt(t testing.TB, v2, v1 string) *CephCluster {
	Need(t, cephPrograms...)
	dir := t.TempDir()
	for _, d := range []string{"run", "log", "mon", "osd"} {
		check(t, os.Mkdir(filepath.Join(dir, d), 0o755))
	}
	c := &CephCluster{dir: dir, Conf: dir + "/ceph.conf", Keyring: dir + "/admin.keyring", User: "glance", Pool: "images"}
	c.startMonitor(t, v2, v1)
	c.startOSD(t)
	c.NewUser(t, c.User, GlanceRights(c.Pool)...)
	c.makePool(t, c.Pool)
	return c
}

// GlanceRights returns the rights on a pool that Ceph's documentation gives to Glance.
func GlanceRights(pool string) []string {
	return []string{"mon", "profile rbd", "osd", "profile rbd pool=" + pool, "mgr", "profile rbd pool=" + pool}
}

// NewUser creates a user with the given rights if it does not exist. Clients find its key with Conf.
func (c *CephCluster) NewUser(t testing.TB, name string, rights ...string) {
	t.Helper()
	key := c.ceph(t, append([]string{"auth", "get-or-create", "client." + name}, rights...)...)
	all, err := os.ReadFile(c.Keyring)
	check(t, err)
	if !strings.Contains(string(all), "[client."+name+"]") {
		check(t, os.WriteFile(c.Keyring, append(all, key...), 0o600))
	}
}

// keyring creates the key of an entity.
func (c *CephCluster) keyring(t testing.TB, file, entity string, caps ...string) {
	t.Helper()
	args := []string{"--create-keyring", file, "--gen-key", "-n", entity}
	for i := 0; i < len(caps); i += 2 {
		args = append(args, "--cap", caps[i], caps[i+1])
	}
	Run(t, nil, "ceph-authtool", args...)
}

func (c *CephCluster) startMonitor(t testing.TB, v2, v1 string) {
	t.Helper()
	ip, _, _ := strings.Cut(v2, ":")
	c.FSID = uuid.New().String()
	objects := cephInMemory
	if os.Getenv("GLIMPSE_LONG") != "" {
		objects = cephOnDisk
	}
	writeFile(t, c.Conf, fmt.Sprintf(cephConf, c.dir, c.FSID, v2, v1, objects, ip))
	mon, osd, monmap := c.dir+"/mon.keyring", c.dir+"/osd/keyring", c.dir+"/monmap"
	c.keyring(t, mon, "mon.", "mon", "allow *")
	c.keyring(t, c.Keyring, "client.admin", "mon", "allow *", "osd", "allow *", "mds", "allow *", "mgr", "allow *")
	c.keyring(t, osd, "osd.0", "mon", "allow profile osd", "osd", "allow *", "mgr", "allow profile osd")
	Run(t, nil, "ceph-authtool", mon, "--import-keyring", c.Keyring)
	Run(t, nil, "ceph-authtool", mon, "--import-keyring", osd)
	Run(t, nil, "monmaptool", "--create", "--fsid", c.FSID, "--addv", "a", fmt.Sprintf("[v2:%s,v1:%s]", v2, v1), monmap)
	Run(t, nil, "ceph-mon", "-c", c.Conf, "--mkfs", "-i", "a", "--monmap", monmap, "--keyring", mon)
	c.mon = c.launch(t, "mon", "ceph-mon", "-i", "a")
}

func (c *CephCluster) startOSD(t testing.TB) {
	t.Helper()
	id := uuid.New().String()
	c.ceph(t, "osd", "new", id, "0") // waits for the monitor
	Run(t, nil, "ceph-osd", "-c", c.Conf, "-i", "0", "--mkfs", "--osd-uuid", id, "--monmap", c.dir+"/monmap")
	c.osd = c.launch(t, "osd", "ceph-osd", "-i", "0")
}

// launch starts a server. It is killed at the end: its data is not needed any more, so a clean shutdown would only
// take time.
func (c *CephCluster) launch(t testing.TB, log, name string, args ...string) *process {
	t.Helper()
	p := launch(t, c.dir+"/log/"+log+".out", nil, name, append([]string{"-c", c.Conf, "--foreground"}, args...)...)
	t.Cleanup(func() { p.stop(syscall.SIGKILL) })
	return p
}

// makePool creates a pool and waits until it accepts writes.
func (c *CephCluster) makePool(t testing.TB, name string) {
	t.Helper()
	c.ceph(t, "osd", "pool", "create", name, "8", "8", "--size", "1")
	c.ceph(t, "osd", "pool", "application", "enable", name, "rbd")
	Run(t, nil, "rados", "-c", c.Conf, "-p", name, "put", "ready", c.Conf)
	Run(t, nil, "rados", "-c", c.Conf, "-p", name, "rm", "ready")
}

// NewPool creates another pool if it does not exist. The pool remains until the cluster
// stops.
func (c *CephCluster) NewPool(t testing.TB, name string) {
	t.Helper()
	if slices.Contains(c.pools, name) {
		return
	}
	c.makePool(t, name)
	c.pools = append(c.pools, name)
}

// Command runs the program ceph and returns its output.
func (c *CephCluster) Command(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), Limit)
	defer cancel()
	return runProgram(ctx, nil, "ceph", append([]string{"-c", c.Conf, "--connect-timeout", "30"}, args...)...)
}

// ceph is Command for commands that may not fail.
func (c *CephCluster) ceph(t testing.TB, args ...string) string {
	t.Helper()
	out, err := c.Command(args...)
	check(t, err)
	return out
}

// RBD runs the program rbd and returns its output. The test fails if rbd fails.
func (c *CephCluster) RBD(t testing.TB, args ...string) string {
	t.Helper()
	return Run(t, nil, "rbd", append([]string{"-c", c.Conf}, args...)...)
}

// BytesSent returns the number of object bytes that the OSD has sent to clients.
func (c *CephCluster) BytesSent(t testing.TB) int64 {
	t.Helper()
	out := Run(t, nil, "ceph", "--admin-daemon", fmt.Sprintf("%s/run/osd.0.%d.asok", c.dir, c.osd.cmd.Process.Pid), "perf", "dump", "osd", "op_out_bytes")
	var counters struct {
		OSD struct {
			Out int64 `json:"op_out_bytes"`
		} `json:"osd"`
	}
	check(t, json.Unmarshal([]byte(out), &counters))
	return counters.OSD.Out
}

// PauseOSD simulates a machine that hangs: connections stay open, but the OSD does not
// answer.
func (c *CephCluster) PauseOSD() { _ = c.osd.cmd.Process.Signal(syscall.SIGSTOP) }

// ResumeOSD ends the pause of the OSD.
func (c *CephCluster) ResumeOSD() { _ = c.osd.cmd.Process.Signal(syscall.SIGCONT) }

// PauseMonitor simulates a monitor that hangs.
func (c *CephCluster) PauseMonitor() { _ = c.mon.cmd.Process.Signal(syscall.SIGSTOP) }

// ResumeMonitor ends the pause of the monitor.
func (c *CephCluster) ResumeMonitor() { _ = c.mon.cmd.Process.Signal(syscall.SIGCONT) }
