//go:build servers

package openstack

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// metadefRequest is a request of an administrator to the metadata definitions API.
type metadefRequest struct{ method, path, body string }

// Paths are below /v2/metadefs/namespaces.
func get(path string) metadefRequest        { return metadefRequest{method: "GET", path: path} }
func post(path, body string) metadefRequest { return metadefRequest{"POST", path, body} }

var (
	metadefTime = regexp.MustCompile(`"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ"`)
	serviceURL  = regexp.MustCompile(`http://[0-9.:]+`)
)

// metadefAnswer returns the status code, the headers that clients use, and the body without
// times. Texts of errors may differ.
func metadefAnswer(a nodetest.API, m metadefRequest) (code int, rest string) {
	var headers []string
	if m.body != "" {
		headers = []string{"Content-Type", "application/json"}
	}
	path := m.path
	if !strings.HasPrefix(path, "/v2/") {
		path = "/v2/metadefs/namespaces" + path
	}
	resp := a.Do(m.method, path, strings.NewReader(m.body), headers...)
	defer resp.Body.Close()
	var v any
	if resp.StatusCode >= 300 {
		return resp.StatusCode, ""
	}
	kind, _, _ := strings.Cut(resp.Header.Get("Content-Type"), ";")
	location, err := url.PathUnescape(serviceURL.ReplaceAllString(resp.Header.Get("Location"), "URL")) // Glance writes no escapes
	testkit.Must(a.T, err)
	rest = kind + " " + location + " "
	if resp.StatusCode == 204 {
		return resp.StatusCode, rest
	}
	text, err := io.ReadAll(resp.Body)
	testkit.Must(a.T, err)
	if err := json.Unmarshal(metadefTime.ReplaceAll(text, []byte(`"TIME"`)), &v); err != nil {
		return resp.StatusCode, rest + err.Error()
	}
	if !strings.Contains(path, "sort_key") || strings.Contains(path, "/objects") {
		sortLists(v)
	}
	if strings.HasPrefix(path, "/v2/schemas/") {
		removeDescriptions(v)
	}
	b, err := json.MarshalIndent(v, "", " ")
	testkit.Must(a.T, err)
	return resp.StatusCode, rest + string(b)
}

// sortLists sorts the lists that Glance returns in any order.
func sortLists(v any) {
	switch v := v.(type) {
	case map[string]any:
		for _, each := range v {
			sortLists(each)
		}
	case []any:
		for _, each := range v {
			sortLists(each)
		}
		slices.SortStableFunc(v, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	}
}

// removeDescriptions removes the texts for users from a schema.
func removeDescriptions(v any) {
	switch v := v.(type) {
	case map[string]any:
		if _, isText := v["description"].(string); isText {
			delete(v, "description")
		}
		for _, each := range v {
			removeDescriptions(each)
		}
	case []any:
		for _, each := range v {
			removeDescriptions(each)
		}
	}
}

// metadefServices are a Glance and a node that read the identity of callers from the same
// headers. Each has its own database.
type metadefServices struct {
	theirs, ours nodetest.API
	dsn          string // database of Glance
}

func startMetadefServices(t *testing.T) metadefServices {
	t.Helper()
	dsn, dir := testenv.MariaDB(t), t.TempDir()
	testenv.GlanceDB(t, dsn)
	pipeline := filepath.Join(dir, "paste.ini")
	testkit.Must(t, os.WriteFile(pipeline, []byte(glancePipeline), 0o600))
	g := testenv.Glance(t, dsn, t.TempDir(), "[DEFAULT]\nenforce_secure_rbac = true\n[oslo_policy]\nenforce_new_defaults = true\n[paste_deploy]\nconfig_file = "+pipeline)
	n := testenv.Glimpse(t, "auth.mode=trusted-headers", "registry.url="+testenv.MariaDB(t))
	return metadefServices{nodetest.On(t, g.Addr), nodetest.On(t, n.API), dsn}
}

// The tests share the services, because a Glance needs seconds to start.
func TestMetadefs(t *testing.T) {
	t.Parallel()
	s := startMetadefServices(t)
	node := testenv.Glimpse(t, "auth.mode=trusted-headers", "registry.url="+s.dsn)
	beside := nodetest.On(t, node.API)
	t.Run("FilesAreLoadedAsByGlance", func(t *testing.T) {
		testenv.LoadMetadefs(t, s.dsn)
		want := readCatalogue(s.theirs)
		if len(want) < 30 {
			t.Fatalf("Glance has only %d documents", len(want))
		}
		same := func(what string, a nodetest.API) {
			t.Helper()
			got := readCatalogue(a)
			for path := range want {
				if got[path] != want[path] {
					t.Errorf("%s: %s is %s, want %s", what, path, got[path], want[path])
				}
			}
			if len(got) != len(want) {
				t.Errorf("%s: %d documents, want %d", what, len(got), len(want))
			}
		}
		same("loaded by glance-manage", beside)
		manage := func(args ...string) string {
			t.Helper()
			return testenv.Run(t, nil, testenv.Binary(t), append(append([]string{"db", "metadefs"}, args...), node.Args()...)...)
		}
		dir := t.TempDir()
		manage("export", dir)
		manage("unload", "--yes")
		if left := readCatalogue(s.theirs); len(left) != 2 {
			t.Errorf("left after unload: %v", left)
		}
		manage("load", dir)
		same("exported and loaded", s.theirs)
		if out := manage("load", "/etc/glance/metadefs"); strings.Count(out, "skipped ") < 30 {
			t.Errorf("existing namespaces are not skipped: %s", out)
		}
		manage("unload", "--yes")
	})
	t.Run("HorizonWorks", func(t *testing.T) {
		want, got := runHorizon(t, s.theirs), runHorizon(t, s.ours)
		if got != want {
			t.Errorf("with Glimpse:\n%s\nwith Glance:\n%s", got, want)
		}
	})
	t.Run("ParallelChangesOfSeveralServicesAreKept", func(t *testing.T) {
		addMetadefsInParallel(t, s.theirs, beside, nodetest.On(t, testenv.Glimpse(t, "auth.mode=trusted-headers", "registry.url="+s.dsn).API))
	})
}

// readCatalogue returns all documents of the catalogue by path, without times.
func readCatalogue(a nodetest.API) map[string]string {
	admin := withIdentity(a, "ops", "admin,member,reader")
	all := map[string]string{}
	read := func(path string) {
		code, text := metadefAnswer(admin, get(path))
		all[path] = fmt.Sprint(code, " ", changedTime.ReplaceAllString(text, ""))
	}
	read("?limit=1000")
	read("/v2/metadefs/resource_types")
	for _, m := range namespaceName.FindAllStringSubmatch(all["?limit=1000"], -1) {
		read("/" + m[1])
	}
	return all
}

var (
	// changedTime is missing in definitions that glance-manage has loaded.
	changedTime   = regexp.MustCompile(`,\s*"updated_at": "TIME"`)
	namespaceName = regexp.MustCompile(`"namespace": "(.*)"`)
)

// addMetadefsInParallel adds tags and objects to one namespace through all services.
func addMetadefsInParallel(t *testing.T, services ...nodetest.API) {
	t.Helper()
	expect := func(a nodetest.API, want int, m metadefRequest) {
		if code, text := metadefAnswer(withIdentity(a, "ops", "admin,member,reader"), m); code != want {
			t.Errorf("%s %v: %d %s", a.Base, m, code, text)
		}
	}
	expect(services[0], 201, post("", `{"namespace": "Rush"}`))
	const each = 8
	var all sync.WaitGroup
	for i, a := range services {
		all.Go(func() {
			for j := range each {
				expect(a, 201, post(fmt.Sprintf("/Rush/tags/%d-%d", i, j), ""))
				expect(a, 201, post("/Rush/objects", fmt.Sprintf(`{"name": "%d-%d"}`, i, j)))
			}
		})
	}
	all.Wait()
	for _, a := range services {
		_, text := metadefAnswer(withIdentity(a, "ops", "admin,member,reader"), get("/Rush"))
		if n := strings.Count(text, `"name": `); n != 2*each*len(services) {
			t.Errorf("%s has %d tags and objects, want %d: %s", a.Base, n, 2*each*len(services), text)
		}
	}
}

// runHorizon makes the calls of Horizon's module openstack_dashboard/api/glance.py with the
// real client. It returns the data that Horizon shows.
func runHorizon(t *testing.T, a nodetest.API) string {
	t.Helper()
	testenv.Need(t, "glance")
	return testenv.Run(t, nil, "/usr/bin/python3", "-c", horizonScript, a.Base)
}

//go:embed horizon.py
var horizonScript string
