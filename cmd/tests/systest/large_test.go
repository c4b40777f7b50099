package systest

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// sparseReader is an image of zeros with a block of data every 64 MiB.
type sparseReader struct{ pos, size int64 }

func (m *sparseReader) Read(p []byte) (int, error) {
	if m.pos == m.size {
		return 0, io.EOF
	}
	const every, block = 64 << 20, 64 << 10
	n := min(int64(len(p)), m.size-m.pos, block-m.pos%block)
	clear(p[:n])
	if m.pos%every < block {
		for i := range p[:n] {
			p[i] = byte(m.pos/every) + byte(i) | 1
		}
	}
	m.pos += n
	return int(n), nil
}

// largeStores returns one writable store for each driver with its keys. The bucket is on the
// same Ceph cluster as the pool, because a separate S3 server would need twice the disk
// space.
func largeStores(t *testing.T) (ids, sets []string) {
	swift := testenv.Swift(t)
	ids, sets = []string{"main", "swift"}, []string{
		"stores.main.thin_provisioning=true",
		"stores.swift.type=swift", "stores.swift.auth_version=1", "stores.swift.auth_address=" + swift.AuthURL, "stores.swift.user=" + swift.User,
		"stores.swift.key=" + swift.Key, "stores.swift.container=large", "stores.swift.create_container_on_put=true",
	}
	if testenv.HasCeph(t) {
		c, g := testenv.Ceph(t), testenv.RGW(t)
		ids = append(ids, "ceph", "s3")
		sets = append(
			sets,
			"stores.ceph.type=rbd", "stores.ceph.conf="+c.Conf, "stores.ceph.pool="+c.Pool, "stores.ceph.user="+c.User,
			"stores.s3.type=s3", "stores.s3.endpoint="+g.URL, "stores.s3.access_key="+g.AccessKey, "stores.s3.secret_key="+g.SecretKey,
			"stores.s3.region=default", "stores.s3.bucket=large", "stores.s3.create_bucket=true",
		)
	}
	for _, id := range ids {
		sets = append(sets, "stores."+id+".cache=off")
	}
	return ids, sets
}

// peakMiB returns the maximum memory of a node in MiB.
func peakMiB(t *testing.T, n *testenv.Node) int {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
	testkit.Must(t, err)
	peak, err := strconv.Atoi(regexp.MustCompile(`VmHWM:\s+(\d+) kB`).FindStringSubmatch(string(status))[1])
	testkit.Must(t, err)
	return peak >> 10
}
