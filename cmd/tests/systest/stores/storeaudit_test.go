package stores

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// auditInEachRun makes each run of the store-auditor read all locations. A run notes a new location as audited, and
// then asks which locations are due. A fast disk needs less than 1 ms between both steps. The database counts in
// microseconds, so this period is 0 there.
const auditInEachRun = "audit.store_period=1ns"

// decay flips a bit as a failing disk does: the file keeps its time.
func decay(t *testing.T, file string, at int64) {
	t.Helper()
	info, err := os.Stat(file)
	testkit.Must(t, err)
	testkit.Must(t, faulttest.FlipBit(file, at, 1<<(at%8)))
	testkit.Must(t, os.Chtimes(file, info.ModTime(), info.ModTime()))
}

// 100 bits flip in the files of a store. Most images have a copy in a second store.
func TestStoreAuditorRepairsFlippedBits(t *testing.T) {
	t.Parallel()
	draw := testkit.Rand(t)
	const images, size, flips = 12, 5 << 20, 100
	second := t.TempDir()
	n := testenv.Glimpse(t, "stores.second.type=file", "stores.second.path="+second, "audit.store_period=720h", "audit.store_rate=0")
	a, dir := nodetest.On(t, n.API), t.TempDir()
	files := map[string]string{}
	var ids []string
	for i := range images {
		file := filepath.Join(dir, fmt.Sprint(i))
		nodetest.WriteRandom(t, file, size)
		id := a.Create(fmt.Sprint("audited-", i), "raw")
		a.Upload(id, file)
		files[id], ids = file, append(ids, id)
	}
	testenv.Run(t, nil, testenv.Binary(t), append([]string{"store", "copy", "--all", "--to", "second"}, n.Args()...)...)
	alone, aloneFile := a.Create("alone", "raw"), filepath.Join(dir, "alone")
	nodetest.WriteRandom(t, aloneFile, size)
	a.Upload(alone, aloneFile)

	n.Stop() // the memory cache has copies of some images
	for i := range flips {
		decay(t, nodetest.StoredFile(t, filepath.Join(n.Dir, "images"), ids[i%images]), draw.Int64N(size))
	}
	decay(t, nodetest.StoredFile(t, filepath.Join(n.Dir, "images"), alone), 1)
	n.Start()
	// The first image is repaired because a client reads it. This download may be cut.
	resp := a.Do("GET", "/v2/images/"+ids[0]+"/file", nil)
	_, _ = io.Copy(io.Discard, resp.Body)
	resp.Body.Close()
	repaired := func() float64 { return nodetest.ReadMetric(t, n, `glimpse_store_audits_total{result="repaired"}`) }
	testkit.WaitUntil(t, "the image is repaired", func() bool { return repaired() == 1 })

	n.Stop()
	n.Start(auditInEachRun)
	finishService(t, n, "store-auditor")
	if damaged := nodetest.ReadMetric(t, n, "glimpse_damaged_locations"); repaired() != images-1 || damaged != 1 {
		t.Errorf("%v copies were repaired, %v are damaged", repaired(), damaged)
	}
	if code, body := a.Text("GET", "/v2/images/"+alone+"/file", ""); code != 503 || !strings.Contains(body, "does not match its hash") {
		t.Errorf("the image without a correct copy: %d %s", code, body)
	}
	if log := n.Log(); strings.Count(log, "could not be repaired") != 1 || !strings.Contains(log, alone) {
		t.Error("the log does not name the damaged image once")
	}
	finishService(t, n, "reaper") // keeps the damaged objects for some days
	objects, err := filepath.Glob(filepath.Join(n.Dir, "images", "*-*-*-*-*"))
	testkit.Must(t, err)
	if len(objects) != 2*images+1 {
		t.Errorf("%d objects are left", len(objects))
	}
	copies, err := filepath.Glob(filepath.Join(second, "*-*-*-*-*"))
	testkit.Must(t, err)
	if len(copies) != images {
		t.Errorf("%d copies in the second store", len(copies))
	}
	for _, c := range copies { // from now on, all data comes from the repaired store
		testkit.Must(t, os.Remove(c))
	}
	for id, file := range files {
		a.CheckDownload(id, file)
	}
}

// cp -p gives the restored file the time of the damaged one, so the auditor sees no change.
func TestVerifyEndsDamageOfFileThatWasRestoredWithItsTime(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t, "audit.store_period=720h")
	a, file := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "data")
	nodetest.WriteRandom(t, file, 1<<20)
	id := a.Create("restored", "raw")
	a.Upload(id, file)
	stored := nodetest.StoredFile(t, filepath.Join(n.Dir, "images"), id)

	n.Stop() // the memory cache has a correct copy
	decay(t, stored, 1)
	n.Start(auditInEachRun)
	finishService(t, n, "store-auditor")
	if damaged := nodetest.ReadMetric(t, n, "glimpse_damaged_locations"); damaged != 1 {
		t.Fatalf("the audit has found %v damaged copies", damaged)
	}
	n.Stop()
	decay(t, stored, 1) // the same bit again
	n.Start("audit.store_period=720h")
	finishService(t, n, "store-auditor")
	if code, body := a.Text("GET", "/v2/images/"+id+"/file", ""); code != 503 {
		t.Fatalf("the image is not marked as damaged: %d %.100s", code, body)
	}

	out := testenv.Run(t, nil, testenv.Binary(t), append([]string{"store", "verify", "main"}, n.Args()...)...)
	if !strings.Contains(out, id+": correct again") {
		t.Errorf("store verify: %s", out)
	}
	finishService(t, n, "store-auditor")
	if damaged := nodetest.ReadMetric(t, n, "glimpse_damaged_locations"); damaged != 0 {
		t.Errorf("%v copies are damaged", damaged)
	}
	a.CheckDownload(id, file)
}
