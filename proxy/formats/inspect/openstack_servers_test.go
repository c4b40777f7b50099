//go:build servers

package inspect

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// The table has the verdicts of oslo_utils.imageutils.format_inspector, which Glance,
// Nova, Cinder and Ironic use. To update it:
//
//	git clone https://opendev.org/openstack/oslo.utils /tmp/oslo.utils
//	PYTHONPATH=/tmp/oslo.utils go test -tags servers ./proxy/formats/inspect -run OpenStack -update
const table = "testdata/openstack.tsv"

var update = flag.Bool("update", false, "write "+table)

// differences are the files for which this package gives another verdict, with the
// reason. Except for the last two, OpenStack accepts them and this package refuses them.
var differences = func() map[string]string {
	all := map[string]string{}
	for reason, names := range map[string][]string{
		"QEMU finds the name of a backing file in it": {
			"qemu-vmdk-backed", "vmdk-with-a-parent", "vmdk-with-a-parent's-name", "vmdk-with-a-parent-in-a-comment",
			"vmdk-of-old-ESX", "vmdk-descriptor-that-runs-on", "vmdk-descriptor-without-end",
			"qcow2-cut-in-its-features", "qcow2-cut-in-its-header",
		},
		"its data may be in other files": {
			"qemu-vmdk-flat", "qemu-vmdk-split", "qemu-vmdk-split-flat", "sound-vmdk-text", "vmdk-of-text", "vmdk-of-text-without-its-comment",
			"vmdk-extent-in-another-file", "vmdk-extent-with-a-Windows-path", "vmdk-with-two-extents", "vmdk-without-size",
		},
		"a reader that can seek finds a larger disk": {"vmdk-footer-larger-disk"},
		"the size of the disk can't be found":        {"vhdx-with-a-table-before-its-end", "vhdx-without-regions", "vhdx-with-its-size-inside-a-table"},
		"OpenStack ignores a table that is too long": {"vhdx-with-more-regions-than-fit"},
		"OpenStack takes the size before a resize":   {"sound-vhd"},
	} {
		for _, name := range names {
			all[name] = reason
		}
	}
	return all
}()

func TestCraftedFilesGetSameResultAsInOpenStack(t *testing.T) {
	dir := t.TempDir()
	for name, b := range crafted() {
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), b, 0o600))
	}
	compareWithOpenStack(t, dir)
}

func TestFilesOfQemuGetSameResultAsInOpenStack(t *testing.T) {
	testenv.Need(t, "qemu-img")
	dir := t.TempDir()
	qemuFiles(t, dir)
	compareWithOpenStack(t, dir)
}

// parseResult formats a Result as a line of the table, without the name.
func parseResult(r Result) string {
	var failed []string
	for _, p := range r.Problems {
		failed = append(failed, p.Check)
	}
	slices.Sort(failed)
	if r.Ambiguous {
		failed = []string{"ambiguous"}
	}
	size := "-"
	if r.VirtualSize > 0 {
		size = fmt.Sprint(r.VirtualSize)
	}
	return r.Format + "\t" + cmp.Or(strings.Join(failed, ","), "-") + "\t" + size
}

// sameResult reports whether two verdicts have the same effect: the same format, and either
// both refused, or the same size of the disk.
func sameResult(a, b string) bool {
	x, y := strings.Split(a, "\t"), strings.Split(b, "\t")
	if len(x) != 3 || len(y) != 3 || (x[1] == "-") != (y[1] == "-") {
		return false
	}
	return x[1] == "ambiguous" && y[1] == "ambiguous" || x[0] == y[0] && (x[1] != "-" || x[2] == y[2])
}

func compareWithOpenStack(t *testing.T, dir string) {
	t.Helper()
	want := readTable(t)
	which, live := askOpenStack(t, dir)
	files, err := os.ReadDir(dir)
	testkit.Must(t, err)
	for _, f := range files {
		name := f.Name()
		if which == "oslo.utils" && *update {
			want[name] = live[name]
		}
		if (which == "oslo.utils" || strings.HasPrefix(name, "qemu-qcow2-")) && !sameResult(live[name], want[name]) {
			t.Errorf("%s: the installed %s says %q, the table %q", name, which, live[name], want[name])
		}
		got := parseResult(inspectFile(t, filepath.Join(dir, name)))
		if expected := differences[name] == ""; sameResult(got, want[name]) != expected {
			t.Errorf("%s: got %q, OpenStack says %q; expected to agree: %v", name, got, want[name], expected)
		}
	}
	if *update {
		writeTable(t, want)
	}
}

// askOpenStack runs the inspector that is installed on this machine.
func askOpenStack(t *testing.T, dir string) (which string, verdicts map[string]string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "/usr/bin/python3", "testdata/openstack.py", dir).Output()
	if err != nil {
		testenv.NeedFile(t, "/usr/lib/python3/dist-packages/glance/common/format_inspector.py")
		t.Fatal(err)
	}
	which, lines, _ := strings.Cut(string(out), "\n")
	return which, parseTable(lines)
}

func readTable(t *testing.T) map[string]string {
	t.Helper()
	b, err := os.ReadFile(table)
	testkit.Must(t, err)
	return parseTable(string(b))
}

func parseTable(text string) map[string]string {
	verdicts := map[string]string{}
	for line := range strings.Lines(text) {
		name, v, _ := strings.Cut(strings.TrimSpace(line), "\t")
		verdicts[name] = v
	}
	return verdicts
}

func writeTable(t *testing.T, verdicts map[string]string) {
	t.Helper()
	var lines []string
	for name, v := range verdicts {
		lines = append(lines, name+"\t"+v+"\n")
	}
	slices.Sort(lines)
	testkit.Must(t, os.WriteFile(table, []byte(strings.Join(lines, "")), 0o600))
}
