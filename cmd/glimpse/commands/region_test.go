package commands

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/push"
	"glimpse/cmd/glimpse/client/swap"
)

// region is an Image service with the users admin, alice and bob. Each user has a project.
type region struct {
	url      string
	logins   map[string]http.Header
	projects map[string]string
}

// startRegion starts a node. A long test replaces the function, so that the same tests run with a Glance.
var startRegion = func(t *testing.T) region { return startNodeRegion(t) }

func startNodeRegion(t *testing.T, sets ...string) region {
	sets = append(sets, "auth.mode=trusted-headers",
		"import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]")
	r := region{startTestNode(t, sets...).url, map[string]http.Header{}, map[string]string{}}
	for user, roles := range map[string]string{
		"admin": "admin,member,reader", "alice": "member,reader", "bob": "member,reader",
	} {
		r.projects[user] = "p-" + user
		r.logins[user] = http.Header{"X-User-Id": {user}, "X-Project-Id": {r.projects[user]}, "X-Roles": {roles}}
	}
	return r
}

// gate sees each request of a command. It calls forward, or else the command gets an error.
type gate func(r *http.Request, forward func())

// killAt lets no request pass from the first one for which isFirst is true. The service sees the same as after a kill.
func killAt(isFirst func(*http.Request) bool) gate {
	isDead := false
	return func(r *http.Request, forward func()) {
		if isDead = isDead || isFirst(r); !isDead {
			forward()
		}
	}
}

// after calls do after the service has answered a request with this method and end of the path, and before the command
// gets the answer.
func after(method, suffix string, do func()) gate {
	return func(r *http.Request, forward func()) {
		forward()
		if r.Method == method && strings.HasSuffix(r.URL.Path, suffix) {
			do()
		}
	}
}

// account is a user who works with one name.
type account struct {
	testService
	session *imageapi.Session
	name    string
}

// login is connect for a user who also sends requests without a command.
func (r region) login(t *testing.T, user string, g gate) account {
	a := r.connect(t, user, g)
	var err error
	a.session, err = imageapi.Open(t.Context(), imageapi.Login{Endpoint: a.url})
	testkit.Must(t, err)
	t.Cleanup(a.session.Close)
	return a
}

// connect returns an endpoint that adds the user's login to each request. g may be nil.
func (r region) connect(t *testing.T, user string, g gate) account {
	target, err := url.Parse(r.url)
	testkit.Must(t, err)
	transport := &http.Transport{}
	service := &httputil.ReverseProxy{Transport: transport, Rewrite: func(p *httputil.ProxyRequest) {
		p.SetURL(target)
		maps.Copy(p.Out.Header, r.logins[user])
	}}
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		answer := httptest.NewRecorder()
		forward := func() { service.ServeHTTP(answer, q) }
		switch {
		case q.URL.Path == "/glimpse/v1/nodes": // the command would go past the gate
			answer.Code = http.StatusNotFound
		case g == nil:
			forward()
		default:
			answer.Code = http.StatusBadRequest
			g(q, forward)
		}
		maps.Copy(w.Header(), answer.Header())
		w.WriteHeader(answer.Code)
		_, _ = answer.Body.WriteTo(w) // the command may have ended
	}))
	t.Cleanup(func() { front.Close(); transport.CloseIdleConnections() })
	return account{testService: testService{t: t, url: front.URL}, name: t.Name()}
}

// build returns the data of a build.
func build(number int) []byte { return fmt.Appendf(nil, "the disk of build %d", number) }

// job returns the command of a job that replaces the image of the name. source is the number of a build, or arguments.
func (a account) job(source any, flags string) []string {
	if number, ok := source.(int); ok {
		source = testkit.TempFile(a.t, build(number)) + " --if-changed"
	}
	const command = "push -q --json --hide-others --name %s %s %s --endpoint %s"
	return strings.Fields(fmt.Sprintf(command, a.name, source, flags, a.url))
}

// night runs a job that must succeed. Each text in want is a part of its report.
func (a account) night(source any, flags string, outcome push.Outcome, want ...string) push.Report {
	a.t.Helper()
	report := decode[push.Report](a.t, a.check(a.job(source, flags), 0, want...))
	if report.Outcome != outcome {
		a.t.Fatalf("the job for %v must end with %q: %+v", source, outcome, report)
	}
	return report
}

// find returns the images that Nova and the command openstack find under the name.
func (a account) find() swap.Builds {
	a.t.Helper()
	list, err := a.session.ListImages(a.t.Context(), url.Values{"name": {a.name}})
	testkit.Must(a.t, err)
	return list
}

func (a account) expectToFind(ids ...string) {
	a.t.Helper()
	if got := a.find().IDs(); fmt.Sprint(got) != fmt.Sprint(ids) {
		a.t.Errorf("the name selects %v, want %v", got, ids)
	}
}

func (a account) builds() swap.Builds {
	a.t.Helper()
	all, err := swap.Read(a.t.Context(), a.session, a.name)
	testkit.Must(a.t, err)
	return all
}

func (a account) record(id string) imageapi.Record {
	a.t.Helper()
	m, err := a.session.ShowRecord(a.t.Context(), id)
	testkit.Must(a.t, err)
	return m
}

func (a account) set(id, attribute string, value any) {
	a.t.Helper()
	testkit.Must(a.t, a.session.UpdateImage(a.t.Context(), a.record(id), imageapi.Record{attribute: value}))
}

func (a account) rollBack(bad, good string) {
	a.t.Helper()
	a.set(good, "os_hidden", false)
	a.set(bad, "os_hidden", true)
}
