//go:build servers

package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// startPair starts two nodes of a cluster. more has further settings of the second one.
func startPair(t *testing.T, url string, more ...string) (first, second *testenv.Node) {
	t.Helper()
	images, small := t.TempDir(), []string{"cache.memory.size=32MiB", "cache.disk.size=256MiB", "cache.disk.min_free=0%"}
	sets := testenv.MemberSettings(t, "n1", url, "", images)
	first = testenv.Glimpse(t, append(sets, small...)...)
	sets = testenv.MemberSettings(t, "n2", url, nodetest.SettingOf(first, "listen.gossip"), images)
	second = testenv.Glimpse(t, slices.Concat(sets, small, more)...)
	nodetest.WaitForCluster(t, first, second)
	return first, second
}

// Services that run once per hour fail in the outage. They add no problem, and are repeated after it.
func TestDatabaseOutageIsOneProblem(t *testing.T) {
	t.Parallel()
	w, url := faulttest.ProxyURL(t, testenv.MariaDB(t))
	n1, n2 := startPair(t, url)
	waitForProblem(t, n1, "")

	w.SetCut(true)
	for _, n := range []*testenv.Node{n1, n2} {
		testkit.WaitUntil(t, "the metric", func() bool {
			return nodetest.ReadMetric(t, n, "glimpse_registry_unavailable") == 1
		})
	}
	for _, service := range []string{"reaper", "scrubber", "sweeper", "purger"} {
		if out, ok := nodetest.RunOnNode(t, n2, "service run "+service); ok {
			t.Errorf("%s has succeeded without the database: %s", service, out)
		}
	}
	testkit.WaitUntil(t, "both nodes have the problem", func() bool {
		return len(waitForProblem(t, n1, "restore it or the network to it").Problems[0].Nodes) == 2
	})

	w.SetCut(false)
	waitForProblem(t, n1, "")
	testkit.WaitUntil(t, "no service has an error", func() bool {
		_, services := nodetest.On(t, n2.Ops).Text("GET", "/services", "")
		return !strings.Contains(services, `"error"`)
	})
}

func TestNodeWithFullCacheDiskOwnsLess(t *testing.T) {
	t.Parallel()
	dir := faulttest.MountSmallDisk(t, "64m")
	sizes := []string{"cache.disk.path=" + dir + "/cache", "cache.disk.size=60MiB", "node.weight=300%"}
	n1, n2 := startPair(t, testenv.MariaDB(t), sizes...)
	waitForShare := func(from, to float64) {
		t.Helper()
		testkit.WaitUntil(t, fmt.Sprint("n2 owns from ", from, " to ", to), func() bool {
			n := nodetest.ReadStatus(t, n1).Nodes[1]
			return n.Name == "n2" && n.Share > from && n.Share < to
		})
	}
	waitForShare(0.48, 0.5) // 3 × 92 MiB beside 288 MiB

	ballast := filepath.Join(dir, "ballast")
	fillDisk(t, ballast)
	waitForProblem(t, n1, "free space in the file system of cache.disk.path")
	waitForShare(0.24, 0.26) // only its memory counts
	nodetest.WaitForMetric(t, n2, "glimpse_cache_disk_full", 1)

	testkit.Must(t, os.Remove(ballast))
	waitForProblem(t, n1, "")
	waitForShare(0.48, 0.5)
	if count := testkit.WaitForLines(t, n2.Log, "other files leave the disk cache"); count != 1 {
		t.Errorf("the log reports the full disk %d times", count)
	}
}

// The test follows docs/clustering.md. It needs no key of the previous CA, and the nodes answer each other after each step.
func TestClusterCAIsReplacedWithoutRestart(t *testing.T) {
	t.Parallel()
	previous, nodes, _ := nodetest.StartSecuredCluster(t, 2)
	testkit.Must(t, os.Remove(filepath.Join(previous, "ca-key.pem")))
	for _, n := range nodes { // otherwise a machine with little free space would have a problem
		n.Stop()
		n.Start("cache.disk.size=0")
	}
	page, err := os.ReadFile("../../../../docs/clustering.md")
	testkit.Must(t, err)
	_, section, _ := strings.Cut(string(page), "## Replace the CA\n")
	section, _, _ = strings.Cut(section, "\n## ")
	steps := regexp.MustCompile("(?m)^[0-9]\\. .*`([^`]+)`$").FindAllStringSubmatch(section, -1)
	if len(steps) != 4 {
		t.Fatalf("the section has %d steps", len(steps))
	}
	folder := testenv.NewProjectFolder(t)
	testenv.RunShell(t, folder, "bin/"+strings.Replace(steps[0][1], "prod", "test", 1))
	for _, step := range steps[1:] {
		for _, n := range nodes {
			command := strings.ReplaceAll(step[1], "/var/lib/glimpse/ca.pem", nodetest.SettingOf(n, "cluster.tls.ca"))
			testenv.RunShell(t, folder, "glimpse() { bin/glimpse \"$@\" "+strings.Join(n.Args(), " ")+"; }\n"+command)
			reloads := strings.Count(n.Log(), "the configuration was reloaded")
			n.Signal(syscall.SIGHUP) // instead of the wait
			testkit.WaitUntil(t, "the reload", func() bool { return strings.Count(n.Log(), "the configuration was reloaded") > reloads })
		}
		waitForProblem(t, nodes[0], "")
	}
	nodes[1].Stop() // so that the nodes need new connections
	nodes[1].Start()
	nodetest.WaitForStates(t, "n1 ready, n2 ready", nodes...)
}
