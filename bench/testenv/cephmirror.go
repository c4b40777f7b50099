package testenv

import (
	"os"
	"strings"
	"syscall"
	"testing"
)

// CephMirror is a second Ceph cluster with a real rbd-mirror daemon, which copies the images of one pool.
type CephMirror struct {
	*CephCluster
	daemon *process
}

// Mirror creates a pool, and starts a second cluster that receives those of its images for which mirroring is enabled.
func (c *CephCluster) Mirror(t testing.TB, pool string) *CephMirror {
	t.Helper()
	Need(t, "rbd-mirror")
	m := &CephMirror{CephCluster: NewCeph(t)}
	for site, cluster := range map[string]*CephCluster{"first": c, "second": m.CephCluster} {
		cluster.NewPool(t, pool)
		cluster.RBD(t, "mirror", "pool", "enable", pool, "image", "--site-name", site)
	}
	token := m.dir + "/token"
	writeFile(t, token, c.RBD(t, "mirror", "pool", "peer", "bootstrap", "create", "--site-name", "first", pool))
	m.RBD(t, "mirror", "pool", "peer", "bootstrap", "import", "--site-name", "second", "--direction", "rx-only", pool, token)

	// The daemon reads the same file for both clusters, so the file can't have an fsid.
	text, err := os.ReadFile(m.Conf)
	check(t, err)
	conf := m.dir + "/mirror.conf"
	writeFile(t, conf, strings.Replace(string(text), "fsid = "+m.FSID+"\n", "", 1))
	m.daemon = launch(t, m.dir+"/log/mirror.out", []string{"CEPH_CONF=" + conf}, "rbd-mirror", "--foreground", "--id", "admin")
	t.Cleanup(func() { m.daemon.stop(syscall.SIGKILL) })
	return m
}

// PauseDaemon simulates a mirror daemon that hangs.
func (m *CephMirror) PauseDaemon() { _ = m.daemon.cmd.Process.Signal(syscall.SIGSTOP) }

// ResumeDaemon ends the pause of the mirror daemon.
func (m *CephMirror) ResumeDaemon() { _ = m.daemon.cmd.Process.Signal(syscall.SIGCONT) }
