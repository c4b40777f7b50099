package loopback

import (
	"fmt"
	"math"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// outsiders are the accounts that have no id in the user namespace of this process, such as the machine's root in a
// rootless container. The kernel shows them all with one id.
type outsiders struct {
	exist bool
	uid   uint32
	// areRuntime: only a process that may enter the container can have this id, as for kubectl port-forward.
	areRuntime bool
}

func findOutsiders() outsiders {
	o := outsiders{uid: 65534}
	if text, err := os.ReadFile("/proc/sys/kernel/overflowuid"); err == nil {
		_, _ = fmt.Sscan(string(text), &o.uid) // the usual id remains after an error
	}
	ranges, err := os.ReadFile("/proc/self/uid_map")
	if err != nil { // the kernel has no user namespaces, or /proc is missing
		return outsiders{}
	}
	var mapped uint64
	var isAlsoInside bool
	for line := range strings.Lines(string(ranges)) {
		var first, outside, count uint64
		_, _ = fmt.Sscan(line, &first, &outside, &count) // an invalid line maps nothing
		mapped += count
		isAlsoInside = isAlsoInside || first <= uint64(o.uid) && uint64(o.uid) < first+count
	}
	o.exist = mapped < math.MaxUint32
	// A container with a whole system has its own user nobody. If the node is the first process, the container has no
	// system.
	//mutate:replace TestUserNamespaces hasOwnNetwork() => true
	o.areRuntime = hasOwnNetwork() && (!isAlsoInside || os.Getpid() == 1)
	return o
}

// hasOwnNetwork reports whether the network namespace belongs to this user namespace. The kernel refuses to name an
// outer one.
func hasOwnNetwork() bool {
	network, err := os.Open("/proc/self/ns/net")
	if err != nil {
		return false
	}
	defer network.Close()
	owner, err := unix.IoctlRetInt(int(network.Fd()), unix.NS_GET_USERNS)
	if err == nil {
		_ = unix.Close(owner)
	}
	return err == nil
}
