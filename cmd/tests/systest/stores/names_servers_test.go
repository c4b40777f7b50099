//go:build servers

package stores

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// ironic reads images from Swift as Ironic does: it knows the id, the container and the key of the account, and asks
// no Image service for the location.
type ironic struct {
	t     *testing.T
	swift *testenv.SwiftServer
	seed  int
}

const temporaryURLKey = "key of the account"

func newIronic(t *testing.T, seed int) ironic {
	i := ironic{t, testenv.Swift(t), seed}
	testenv.Run(t, i.swift.Env(), "swift", "post", "-m", "Temp-URL-Key:"+temporaryURLKey)
	return i
}

// storeKeys configures the Swift store of a node. Images from 4 MiB on have several segments.
func (i ironic) storeKeys() (sets []string) {
	for _, key := range []string{
		"type=swift", "auth_version=1", "auth_url=" + i.swift.AuthURL, "user=" + i.swift.User, "key=" + i.swift.Key, "container=ironic",
		"create_container_on_put=true", "large_object_chunk_size=4MiB", fmt.Sprint("multiple_containers_seed=", i.seed),
	} {
		sets = append(sets, "stores.swift."+key)
	}
	return append(sets, "default_store=swift")
}

// read returns the status of the temporary URL. With 200, it compares the data with a file.
func (i ironic) read(id, file string) int {
	i.t.Helper()
	container := "ironic"
	if i.seed > 0 {
		container += "_" + id[:i.seed]
	}
	path, expires := "/v1/AUTH_test/"+container+"/"+id, time.Now().Add(20*time.Minute).Unix()
	signature := hmac.New(sha256.New, []byte(temporaryURLKey))
	fmt.Fprintf(signature, "GET\n%d\n%s", expires, path)
	swift := nodetest.API{T: i.t, Base: strings.TrimSuffix(i.swift.AuthURL, "/auth/v1.0")}
	resp := swift.Do(http.MethodGet, fmt.Sprintf("%s?temp_url_sig=%x&temp_url_expires=%d", path, signature.Sum(nil), expires), nil)
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		f, err := os.Open(file)
		testkit.Must(i.t, err)
		defer f.Close()
		testkit.Must(i.t, nodetest.CompareStreams(resp.Body, f))
	}
	return resp.StatusCode
}

func (i ironic) check(what, id, file string) {
	i.t.Helper()
	if status := i.read(id, file); status != http.StatusOK {
		i.t.Errorf("%s: the temporary URL gets the status %d", what, status)
	}
}

// objectsOf returns all objects and segments of an image, in a store without a seed.
func (i ironic) objectsOf(id string) []string {
	return slices.DeleteFunc(nodetest.SwiftObjects(i.swift, "ironic")(i.t), func(name string) bool { return !strings.Contains(name, id) })
}

func stageFile(a nodetest.API, id, file string) {
	a.T.Helper()
	data, err := os.ReadFile(file)
	testkit.Must(a.T, err)
	a.Stage(id, string(data))
}

// importInto imports an image, and waits for the end of the task.
func importInto(a nodetest.API, id, method, store string) {
	a.T.Helper()
	request := fmt.Sprintf(`{"method": {"name": %q}, "stores": [%q]}`, method, store)
	if status, text := a.Text("POST", "/v2/images/"+id+"/import", request, "Content-Type", "application/json"); status != 202 {
		a.T.Fatalf("import: %d %s", status, text)
	}
	testkit.WaitUntil(a.T, "the import has ended", func() bool { return a.Show(id)["os_glance_import_task"] == nil })
}

func TestIronicReadsImagesFromSwift(t *testing.T) {
	for seed, size := range map[int]int64{0: 5<<20 + 1, 2: 1000} {
		i := newIronic(t, seed)
		a, file := nodetest.On(t, testenv.Glimpse(t, i.storeKeys()...).API), filepath.Join(t.TempDir(), "in")
		nodetest.WriteRandom(t, file, size)

		id := a.Create("uploaded", "raw")
		a.Upload(id, file)
		i.check("an upload", id, file)

		id = a.Create("staged", "raw")
		stageFile(a, id, file)
		importInto(a, id, "glance-direct", "swift")
		i.check("an import", id, file)

		importInto(a, id, "copy-image", "main")
		if status, text := a.Text("DELETE", "/v2/stores/swift/"+id, ""); status != 204 || i.read(id, file) != 404 {
			t.Errorf("the deletion from the store: %d %s", status, text)
		}
		importInto(a, id, "copy-image", "swift")
		i.check("a copy", id, file)
	}
}

func TestImagesOfEarlierReleaseGetGlancesName(t *testing.T) {
	i := newIronic(t, 0)
	n, file := testenv.NewGlimpse(t, i.storeKeys()...), filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 5<<20)
	a, current := nodetest.On(t, n.API), n.Binary()
	earlier := testenv.BuildRelease(t, testenv.ReleaseCommit(t, "0.3.0")).Binary
	store := func(args ...string) string {
		return testenv.Run(t, nil, current, slices.Concat([]string{"store"}, args, n.Args())...)
	}
	n.SetBinary(earlier)
	n.Start()
	uploaded, staged := a.Create("uploaded", "raw"), a.Create("staged", "raw")
	a.Upload(uploaded, file)
	stageFile(a, staged, file)

	n.Stop()
	testkit.Must(t, os.RemoveAll(filepath.Join(n.Dir, "cache")))
	n.SetBinary(current)
	n.Start()
	a.CheckDownload(uploaded, file)
	importInto(a, staged, "glance-direct", "swift")
	i.check("data that the earlier release has staged", staged, file)
	if out := store("rename", "swift", "--dry-run"); strings.TrimSpace(out) != uploaded || i.read(uploaded, file) != 404 {
		t.Errorf("images with random names: %s", out)
	}
	for _, want := range []string{"1 renamed, 0 failed", "0 renamed, 0 failed"} {
		if out := store("rename", "swift"); !strings.Contains(out, want) {
			t.Errorf("got %q, want %q", out, want)
		}
	}
	i.check("a renamed image", uploaded, file)
}
