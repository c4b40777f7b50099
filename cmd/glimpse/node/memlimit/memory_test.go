package memlimit

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"glimpse/bench/testkit"
)

func TestMemoryLimitIsLowerOfCgroupAndMachine(t *testing.T) {
	for name, c := range map[string]struct {
		files map[string]string
		want  int64
	}{
		"cgroup 2":           {map[string]string{"sys/fs/cgroup/memory.max": "1048576\n", "proc/meminfo": "MemTotal: 4096 kB\n"}, 1 << 20},
		"cgroup 1":           {map[string]string{"sys/fs/cgroup/memory/memory.limit_in_bytes": "2097152\n", "proc/meminfo": "MemTotal: 4096 kB\n"}, 2 << 20},
		"cgroup without one": {map[string]string{"sys/fs/cgroup/memory.max": "max\n", "proc/meminfo": "MemFree: 1 kB\nMemTotal: 4096 kB\n"}, 4 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir() + "/"
			for file, text := range c.files {
				testkit.Must(t, os.MkdirAll(filepath.Dir(root+file), 0o755))
				testkit.Must(t, os.WriteFile(root+file, []byte(text), 0o600))
			}
			if got, ok := memoryLimit(root); !ok || got != c.want {
				t.Errorf("got %d %v, want %d", got, ok, c.want)
			}
		})
	}
}

func TestIndexOfDiskCacheTakesMemoryFromBuffers(t *testing.T) {
	configured := Plan{Buffers: 2048, Heap: 256}
	for name, c := range map[string]struct {
		needed, leastBuffers int64
		want                 Plan
	}{
		"enough":            {256, 0, configured},
		"large disk":        {448, 0, Plan{1856, 448}},
		"at most half":      {5000, 0, Plan{1024, 1280}},
		"uploads need them": {448, 2000, configured},
	} {
		if got := GrowHeap(configured, c.needed, func(buffers int64) bool { return buffers >= c.leastBuffers }); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestLimitOfOperatorStays(t *testing.T) {
	const own, computed = 7 << 30, 9 << 30
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for variable, want := range map[string]int64{"7GiB": own, "off": own, "": computed} {
		t.Setenv("GOMEMLIMIT", variable)
		debug.SetMemoryLimit(own) // as the runtime does at its start
		LimitHeap(computed)
		if got := debug.SetMemoryLimit(-1); got != want {
			t.Errorf("GOMEMLIMIT=%s: the limit is %d, want %d", variable, got, want)
		}
	}
}
