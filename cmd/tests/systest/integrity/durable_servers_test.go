//go:build servers

package integrity

import (
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/cmd/tests/systest/nodetest"
)

// A file store syncs the data of an upload before it renames the file. It syncs the folder
// before the client receives the response. The test traces the system calls.
func TestUploadIsSyncedBeforeItIsAcknowledged(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 5<<20)
	n := testenv.Glimpse(t)
	a := nodetest.On(t, n.API)
	id := a.Create("durable", "raw")
	trace := testenv.Strace(t, n.PID(), "fsync,fdatasync,linkat,renameat,renameat2,rename")
	a.Upload(id, file)
	text := trace.Text()

	folder := filepath.Join(n.Dir, "images")
	var got []string
	for line := range strings.Lines(text) {
		switch {
		case strings.Contains(line, "resumed>"):
		case strings.Contains(line, "sync(") && strings.Contains(line, "<"+folder+">"):
			got = append(got, "folder synced")
		case strings.Contains(line, "sync(") && strings.Contains(line, "<"+folder+"/"):
			got = append(got, "bytes synced")
		case strings.Contains(line, "link") && strings.Contains(line, `"`+id+`"`):
			got = append(got, "named")
		}
	}
	if want := "bytes synced, named, folder synced"; strings.Join(got, ", ") != want {
		t.Errorf("%s; want %s; trace:\n%s", strings.Join(got, ", "), want, text)
	}
}
