package memlimit

import (
	"math"
	"os"
	"path"
	"strconv"
	"strings"
)

// cgroupVersion describes where a version of cgroups has its limits of memory.
type cgroupVersion struct {
	controller string // in /proc/self/cgroup
	mount      string
	limitFile  string
}

var cgroupVersions = []cgroupVersion{
	{"", "/sys/fs/cgroup", "memory.max"},
	{"memory", "/sys/fs/cgroup/memory", "memory.limit_in_bytes"},
}

// readLimit returns the limit of a cgroup below the mount, or math.MaxInt64.
func (v cgroupVersion) readLimit(root, group string) int64 {
	b, _ := os.ReadFile(path.Join(root, v.mount, group, v.limitFile))                          // the file is missing if the controller is off
	if n, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64); err == nil && n > 0 { // the text "max" means no limit
		return n
	}
	return math.MaxInt64
}

// cgroupLimit returns the lowest limit of memory in the cgroup of this process and above it, or math.MaxInt64. systemd sets
// MemoryMax= there. Tests use a root other than "/".
func cgroupLimit(root string) int64 {
	least := int64(math.MaxInt64)
	for _, v := range cgroupVersions {
		for group := v.findOwnGroup(root); group != "/"; group = path.Dir(group) {
			least = min(least, v.readLimit(root, group))
		}
	}
	return least
}

// findOwnGroup returns the cgroup of this process as a path below the mount, or "/" if the mount does not show it.
func (v cgroupVersion) findOwnGroup(root string) string {
	groups, _ := os.ReadFile(path.Join(root, "proc/self/cgroup"))
	for line := range strings.Lines(string(groups)) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) < 3 || !strings.Contains(","+f[1]+",", ","+v.controller+",") {
			continue
		}
		below, ok := strings.CutPrefix(f[2]+"/", strings.TrimSuffix(v.findMountedGroup(root), "/")+"/")
		if ok && !strings.HasPrefix(below, "../") {
			return path.Clean("/" + below)
		}
	}
	return "/"
}

// findMountedGroup returns the cgroup at the top of the mount. In a container, it can be that of the container.
func (v cgroupVersion) findMountedGroup(root string) string {
	group := "/"
	mounts, _ := os.ReadFile(path.Join(root, "proc/self/mountinfo"))
	for line := range strings.Lines(string(mounts)) {
		if f := strings.Fields(line); len(f) > 4 && f[4] == v.mount { // the last mount hides the earlier ones
			group = strings.NewReplacer(`\040`, " ", `\134`, `\`).Replace(f[3])
		}
	}
	return group
}
