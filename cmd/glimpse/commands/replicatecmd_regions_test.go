package commands

import (
	"encoding/json/v2"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/fakekeystone"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
)

// regionPair is a source and a target with one stand-in for Keystone. A token is the name of its user, and so is the id
// of the user's project. Names that begin with "admin" have the role admin.
type regionPair struct {
	t        *testing.T
	from, to *testRegion
}

// testRegion is a node behind a proxy that notes the requests of the commands.
type testRegion struct {
	testService
	front string

	mu        sync.Mutex
	requests  []string
	intercept func(http.ResponseWriter, *http.Request) (isAnswered bool)
}

func describeUser(_ *http.Request, user string) (fakekeystone.Token, int) {
	if strings.HasPrefix(user, "admin") {
		return fakekeystone.Member(user, "member", "reader", "admin"), 0
	}
	return fakekeystone.Member(user, "member", "reader"), 0
}

// startRegionPair starts both regions with these settings. Those that begin with "to:" apply only to the target.
func startRegionPair(t *testing.T, sets ...string) regionPair {
	keystone := (&fakekeystone.Keystone{
		Issue: func(l fakekeystone.Login) (string, int) { return l.User, 0 }, Describe: describeUser,
	}).Start(t)
	clouds := "clouds:\n"
	start := func(name string) *testRegion {
		own := []string{noStaleRecords, "auth.mode=keystone", "auth.keystone.password=x"}
		for _, set := range sets {
			if set, isForTarget := strings.CutPrefix(set, "to:"); !isForTarget || name == "to" {
				own = append(own, set)
			}
		}
		r := &testRegion{testService: startTestNode(t, append(own, "auth.keystone.auth_url="+keystone+"/v3")...)}
		node, err := url.Parse(r.url)
		testkit.Must(t, err)
		proxy := &httputil.ReverseProxy{Rewrite: func(p *httputil.ProxyRequest) { p.SetURL(node) }}
		front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			r.mu.Lock()
			r.requests = append(r.requests, q.Method+" "+q.URL.Path)
			intercept := r.intercept
			r.mu.Unlock()
			if intercept == nil || !intercept(w, q) {
				proxy.ServeHTTP(w, q)
			}
		}))
		t.Cleanup(front.Close)
		r.front = front.URL
		for _, user := range []string{"admin", "admin2", "ann", "bob"} {
			clouds += fmt.Sprintf("  %s-%s: {auth_type: v3password, image_endpoint_override: %q, auth: {auth_url: %q, "+
				"username: %[2]s, password: x, project_id: %[2]s}}\n", name, user, r.front, keystone)
		}
		return r
	}
	p := regionPair{t, start("from"), start("to")}
	t.Setenv("OS_CLIENT_CONFIG_FILE", testkit.TempFile(t, []byte(clouds)))
	return p
}

// run runs replicate as a user, and returns all that the command prints. Flags in the line can name other clouds.
func (p regionPair) run(user, line string, code int, want ...string) (said string) {
	p.t.Helper()
	args := strings.Fields("replicate " + line)
	for _, side := range []string{"from", "to"} {
		if !slices.Contains(args, "--"+side) {
			args = append(args, "--"+side, side+"-"+user)
		}
	}
	var got int
	var out, errs string
	said = captureStderr(p.t, func() { got, out, errs = runCommand(args...) })
	said = out + said + errs
	if got != code || slices.ContainsFunc(want, func(text string) bool { return !strings.Contains(said, text) }) {
		p.t.Fatalf("%s as %s: exit code %d, want %d and %q\n%s", line, user, got, code, want, said)
	}
	return said
}

// night copies the selection, and expects that no difference remains.
func (p regionPair) night(user, verb, selection string) {
	p.t.Helper()
	p.run(user, verb+" "+selection, 0)
	p.run(user, "compare "+selection, 0)
}

func (r *testRegion) setIntercept(f func(http.ResponseWriter, *http.Request) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.intercept = f
}

// refuse answers each request whose method and path have this text with a status.
func (r *testRegion) refuse(text string, status int) {
	r.setIntercept(func(w http.ResponseWriter, q *http.Request) bool {
		if !strings.Contains(q.Method+" "+q.URL.Path, text) {
			return false
		}
		w.WriteHeader(status)
		return true
	})
}

// takeRequests returns the requests since its last call.
func (r *testRegion) takeRequests() (list []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	list, r.requests = r.requests, nil
	return list
}

// ask sends a request past the proxy. path follows /v2/images.
func (r *testRegion) ask(user, method, path, body string) (int, string) {
	r.t.Helper()
	q, err := http.NewRequest(method, r.url+"/v2/images"+path, strings.NewReader(body))
	testkit.Must(r.t, err)
	kind := "application/json"
	if method == http.MethodPatch {
		kind = "application/openstack-images-v2.1-json-patch"
	} else if strings.HasSuffix(path, "/file") || strings.HasSuffix(path, "/stage") {
		kind = "application/octet-stream"
	}
	q.Header = http.Header{"X-Auth-Token": {user}, "Content-Type": {kind}}
	resp, err := http.DefaultClient.Do(q)
	testkit.Must(r.t, err)
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	testkit.Must(r.t, err)
	return resp.StatusCode, string(answer)
}

func (r *testRegion) must(user, method, path, body string) string {
	r.t.Helper()
	status, answer := r.ask(user, method, path, body)
	if status >= 300 {
		r.t.Fatalf("%s %s %s: %d %s", method, path, body, status, answer)
	}
	return answer
}

// add creates an image with data. attributes are the elements of a JSON object.
func (r *testRegion) add(user, attributes string) string { return r.addData(user, attributes, "data") }

func (r *testRegion) addData(user, attributes, data string) string {
	r.t.Helper()
	id := r.addRecord(user, attributes)
	r.must(user, "PUT", "/"+id+"/file", data)
	return id
}

func (r *testRegion) addRecord(user, attributes string) string {
	r.t.Helper()
	body := r.must(user, "POST", "", `{"disk_format": "raw", "container_format": "bare", `+attributes+`}`)
	return decode[imageapi.Record](r.t, body).Text("id")
}

// show returns nil if the image does not exist.
func (r *testRegion) show(id string) imageapi.Record {
	r.t.Helper()
	if status, body := r.ask("admin", "GET", "/"+id, ""); status != http.StatusNotFound {
		return decode[imageapi.Record](r.t, body)
	}
	return nil
}

// set sets attributes, which are the elements of a JSON object. null removes a property.
func (r *testRegion) set(id, attributes string) {
	r.t.Helper()
	for name, v := range decode[map[string]any](r.t, "{"+attributes+"}") {
		op := "add"
		if v == nil {
			op = "remove"
		}
		patch, err := json.Marshal([]map[string]any{{"op": op, "path": "/" + name, "value": v}})
		testkit.Must(r.t, err)
		r.must("admin", "PATCH", "/"+id, string(patch))
	}
}

// expect compares attributes, which are the elements of a JSON object.
func (r *testRegion) expect(id, attributes string) {
	r.t.Helper()
	m := r.show(id)
	for name, v := range decode[map[string]any](r.t, "{"+attributes+"}") {
		if m == nil || m[name] != v {
			r.t.Errorf("%s is not %v in %v", name, v, m)
		}
	}
}

func (r *testRegion) share(id string, projects ...string) {
	r.t.Helper()
	for _, project := range projects {
		r.must("admin", "POST", "/"+id+"/members", `{"member": "`+project+`"}`)
	}
}

func (r *testRegion) expectMembers(id string, want ...string) {
	r.t.Helper()
	got := map[string]bool{}
	answer := r.must("admin", "GET", "/"+id+"/members", "")
	for _, m := range decode[struct{ Members []imageapi.Member }](r.t, answer).Members {
		got[m.Project] = true
	}
	if list := slices.Sorted(maps.Keys(got)); !slices.Equal(list, want) {
		r.t.Errorf("the members are %v, want %v", list, want)
	}
}

// expectList compares the images that the customer bob finds, the newest first.
func (r *testRegion) expectList(query string, want ...string) {
	r.t.Helper()
	var ids []string
	for _, m := range decode[struct{ Images []imageapi.Record }](r.t, r.must("bob", "GET", "?"+query, "")).Images {
		ids = append(ids, m.Text("id"))
	}
	if !slices.Equal(ids, want) {
		r.t.Errorf("%s selects %v, want %v", query, ids, want)
	}
}

// awaitLaterSecond makes the next image newer than this one.
func (r *testRegion) awaitLaterSecond(id string) {
	r.t.Helper()
	s, err := imageapi.Open(r.t.Context(), imageapi.Login{Endpoint: r.url, Token: "admin"})
	testkit.Must(r.t, err)
	defer s.Close()
	testkit.Must(r.t, swap.AwaitLaterSecond(r.t.Context(), s, r.show(id)))
}
