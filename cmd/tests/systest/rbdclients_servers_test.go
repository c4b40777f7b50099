//go:build servers

package systest

import (
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

// cephClient is a machine with Nova and Cinder.
type cephClient struct {
	t *testing.T
	c *testenv.CephCluster
}

func newHost(t *testing.T) cephClient {
	testenv.CephBinary(t) // skips the test if Ceph is missing
	c := testenv.Ceph(t)
	for _, pool := range []string{"vms", "volumes"} {
		c.NewPool(t, pool)
	}
	// The rights are those of Ceph's documentation.
	c.NewUser(t, "cinder", "mon", "profile rbd", "osd", "profile rbd pool=volumes, profile rbd pool=vms, profile rbd-read-only pool="+c.Pool)
	c.NewUser(t, "nova", "mon", "profile rbd", "osd", "profile rbd pool=volumes, profile rbd pool=vms, profile rbd pool="+c.Pool)
	return cephClient{t, c}
}

func (h cephClient) call(verb string, args ...string) string {
	h.t.Helper()
	return strings.TrimSpace(testenv.Run(h.t, nil, "/usr/bin/python3", append([]string{"-c", hosts, h.c.Conf, verb}, args...)...))
}

// list returns the images and objects in a pool.
func (h cephClient) list(pool string) (names []string) {
	h.t.Helper()
	names = strings.Fields(h.c.RBD(h.t, "ls", pool))
	for name := range strings.FieldsSeq(testenv.Run(h.t, nil, "rados", "-c", h.c.Conf, "-p", pool, "ls")) {
		if strings.HasPrefix(name, "rbd_data.") || strings.HasPrefix(name, "rbd_header.") || strings.HasPrefix(name, "rbd_id.") {
			names = append(names, name)
		}
	}
	return names
}
