package memlimit

import (
	"math"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testkit"
)

func TestLimitsOfOwnCgroupAndItsParentsAreSeen(t *testing.T) {
	const v1, v2, own, mounts = "sys/fs/cgroup/memory/", "sys/fs/cgroup/", "proc/self/cgroup", "proc/self/mountinfo"
	for name, c := range map[string]struct {
		files map[string]string
		want  int64
	}{
		"service": {map[string]string{own: "0::/a.slice/b.service\n", v2 + "a.slice/b.service/memory.max": "100\n"}, 100},
		"slice":   {map[string]string{own: "0::/a/b/c\n", v2 + "a/memory.max": "50\n", v2 + "a/b/memory.max": "100\n"}, 50},
		"version 1": {map[string]string{
			own: "5:cpu:/x\n4:blkio,memory:/a/b\n0::/\n", v1 + "a/memory.limit_in_bytes": "70\n", v1 + "x/memory.limit_in_bytes": "1\n",
		}, 70},
		"service in a container": {map[string]string{
			own: `4:memory:/a\x2db/c` + "\n", mounts: `40 36 0:36 /a\134x2db /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory` + "\n",
			v1 + "c/memory.limit_in_bytes": "80\n",
		}, 80},
		"no limit":              {map[string]string{own: "0::/a\n", v2 + "a/memory.max": "max\n", v2 + "b/memory.max": "1\n"}, math.MaxInt64},
		"outside the namespace": {map[string]string{own: "0::/../a\n", v2 + "a/memory.max": "1\n"}, math.MaxInt64},
		"no cgroups":            {nil, math.MaxInt64},
	} {
		if got := cgroupLimit(rootWith(t, c.files)); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func rootWith(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir() + "/"
	for file, text := range files {
		testkit.Must(t, os.MkdirAll(filepath.Dir(root+file), 0o755))
		testkit.Must(t, os.WriteFile(root+file, []byte(text), 0o600))
	}
	return root
}

func TestOnlyMemoryLimitAllowsSmallSendBuffers(t *testing.T) {
	for _, c := range []struct {
		file, limit string
		want        int
	}{
		{"memory.max", "1000000", 0},                 // a container
		{"glimpse.service/memory.max", "1000000", 0}, // MemoryMax=
		{"glimpse.service/memory.max", "max", 1 << 20},
		{"memory/memory.limit_in_bytes", "9223372036854771712", 1 << 20},
	} {
		root := rootWith(t, map[string]string{
			"proc/meminfo": "MemTotal: 4000 kB\n", "proc/self/cgroup": "0::/glimpse.service\n",
			"sys/fs/cgroup/" + c.file: c.limit,
		})
		if got := minUnsent(root); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestMemoryCacheShrinksToFitALimit(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct{ limit, leastBuffers, buffers, heap int64 }{ // in MiB
		"above the machine": {100_000, 16, 4000, 8000},
		"enough":            {5000, 16, 4000, 500},
		"too little":        {4000, 16, 3088, 512},
		"small":             {400, 16, 270, 90},
		"uploads need more": {400, 1000, 1000, 64},
		"uploads need all":  {400, 5000, 4000, 64},
		"tiny":              {10, 16, 16, 64},
	} {
		got := fitMemory(Plan{4000 * mib, 8000 * mib}, c.limit*mib, func(buffers int64) bool { return buffers >= c.leastBuffers*mib })
		if got != (Plan{c.buffers * mib, c.heap * mib}) {
			t.Errorf("%s: %d MiB of buffers and %d MiB of heap", name, got.Buffers/mib, got.Heap/mib)
		}
	}
}
