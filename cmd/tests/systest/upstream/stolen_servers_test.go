//go:build servers

package upstream

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// The disk and the memory of a stolen node have no password, and no data of images that its users can't download. The
// disk has no token either.
func testStolenNode(t *testing.T, u *faulttest.UpstreamGlance) {
	n := testenv.Glimpse(t, "registry.url=http://"+u.Addr)
	token := u.Keystone.Token(t, "demo", "demopw", "demo")
	a := nodetest.On(t, n.API).WithToken(token)
	other := nodetest.On(t, u.Glance).WithToken(u.Keystone.Token(t, "alt", "altpw", "alt"))
	images := map[string]string{} // first bytes of each image
	for name, owner := range map[string]nodetest.API{"own": a, "foreign": other} {
		file := filepath.Join(t.TempDir(), name)
		nodetest.WriteRandom(t, file, 5<<20)
		id := owner.Create(name, "raw")
		owner.Upload(id, file)
		owner.CheckDownload(id, file)
		if code, text := a.Text("GET", "/v2/images/"+id+"/file", ""); code != map[string]int{"own": 200, "foreign": 404}[name] {
			t.Errorf("the %s image: %d %.100s", name, code, text)
		}
		b, err := os.ReadFile(file)
		testkit.Must(t, err)
		images[name] = string(b[:64])
	}
	onDisk := func(text string) bool { return diskHas(t, n.Dir, text) }
	testkit.WaitUntil(t, "the disk has the image of the user", func() bool { return onDisk(images["own"]) })
	for name, text := range map[string]string{"a password": "demopw", "the password of Glance": "glancepw", "the image of another user": images["foreign"]} {
		if onDisk(text) {
			t.Error("the disk has", name)
		}
		if memoryHas(t, n, text) {
			t.Error("the memory has", name)
		}
	}
	if onDisk(token) {
		t.Error("the disk has a token")
	}
	if !memoryHas(t, n, token) {
		t.Error("the memory has no token, so the search does not work")
	}
}

// diskHas reports whether a file in a folder, or its name, contains a text.
func diskHas(t *testing.T, folder, text string) (found bool) {
	t.Helper()
	testkit.Must(t, filepath.WalkDir(folder, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return nil // the node has removed it
		}
		f, err := os.Open(path)
		if err != nil {
			return nil
		}
		defer f.Close()
		found = found || strings.Contains(path, text) || streamHas(f, text)
		return nil
	}))
	return found
}

// memoryHas reports whether the memory of a node contains a text.
func memoryHas(t *testing.T, n *testenv.Node, text string) bool {
	t.Helper()
	regions, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", n.PID()))
	testkit.Must(t, err)
	memory, err := os.Open(fmt.Sprintf("/proc/%d/mem", n.PID()))
	testkit.Must(t, err)
	defer memory.Close()
	for line := range strings.Lines(string(regions)) {
		var from, to uint64
		var access string
		_, err := fmt.Sscanf(line, "%x-%x %s", &from, &to, &access)
		testkit.Must(t, err)
		if strings.HasPrefix(access, "rw") && streamHas(io.NewSectionReader(memory, int64(from), int64(to-from)), text) {
			return true
		}
	}
	return false
}

// streamHas reports whether a stream contains a text before its first error.
func streamHas(r io.Reader, text string) bool {
	b, kept := make([]byte, 4<<20), 0
	for {
		k, err := io.ReadFull(r, b[kept:])
		if bytes.Contains(b[:kept+k], []byte(text)) {
			return true
		}
		if err != nil {
			return false
		}
		kept = copy(b, b[len(b)-len(text):])
	}
}
