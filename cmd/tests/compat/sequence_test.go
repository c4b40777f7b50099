package compat

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// sequence is a list of requests that both services receive in this order.
type sequence struct {
	name   string
	number int // makes the ids of its images unique
	steps  []request
}

// ids returns the placeholders ID1 to ID9 and the ids for which they stand.
func (q sequence) ids() (pairs []string) {
	for i := 1; i < 10; i++ {
		pairs = append(pairs, fmt.Sprint("ID", i), fmt.Sprintf("%08x-0000-4000-8000-%012d", q.number, i))
	}
	return pairs
}

// request is a request of a user. ID1 to ID9 stand for the ids of images.
type request struct {
	as                 user
	method, path, body string
	headers            []string
	waits              bool // repeat the request until no background task changes the object
}

// wait returns the request that waits for the end of background tasks.
func (r request) wait() request {
	r.waits = true
	return r
}

// user has the roles and the project that the identity headers name.
type user struct{ name, project, roles string }

var (
	ann    = user{"ann", "p", "member,reader"} // owns the images, unless a table says otherwise
	ben    = user{"ben", "p", "reader"}
	eve    = user{"eve", "p", "member"} // Keystone adds the role reader, so this is an unusual user
	cat    = user{"cat", "q", "member,reader"}
	carl   = user{"carl", "q", "reader"}
	dan    = user{"dan", "r", "member,reader"}
	svc    = user{"nova", "services", "service"}
	root   = user{"root", "ops", "admin,member,reader"}
	anyone = []user{ann, ben, eve, cat, carl, dan, svc, root}
)

const (
	jsonMedia = "application/json"
	octets    = "application/octet-stream"
	v21       = "application/openstack-images-v2.1-json-patch"
	v20       = "application/openstack-images-v2.0-json-patch"
)

func (u user) do(method, path, body string, headers ...string) request {
	return request{as: u, method: method, path: path, body: body, headers: headers}
}
func (u user) get(path string) request    { return u.do("GET", path, "") }
func (u user) remove(path string) request { return u.do("DELETE", path, "") }
func (u user) post(path, body string) request {
	return u.do("POST", path, body, "Content-Type", jsonMedia)
}

func (u user) put(path, body string) request {
	return u.do("PUT", path, body, "Content-Type", jsonMedia)
}
func (u user) create(body string) request { return u.post("/v2/images", body) }
func (u user) patch(body string) request {
	return u.do("PATCH", "/v2/images/ID1", body, "Content-Type", v21)
}

func (u user) upload(id, body string) request {
	return u.do("PUT", "/v2/images/"+id+"/file", body, "Content-Type", octets)
}

func (u user) action(name string) request { return u.do("POST", "/v2/images/ID1/actions/"+name, "") }

const content = "0123456789"

// queued returns the request that creates ID<n> for project p. more contains further attributes.
func queued(n int, visibility, more string) request {
	if more != "" {
		more = ", " + more
	}
	return root.create(fmt.Sprintf(`{"id": "ID%d", "name": "image %d", "owner": "p", "visibility": %q, "disk_format": "raw", "container_format": "bare"%s}`, n, n, visibility, more))
}

// active returns the requests that create ID<n> for project p and upload its data.
func active(n int, visibility, more string) []request {
	return []request{queued(n, visibility, more), root.upload(fmt.Sprintf("ID%d", n), content)}
}

// join concatenates single requests and lists of requests.
func join(parts ...any) (all []request) {
	for _, p := range parts {
		switch p := p.(type) {
		case request:
			all = append(all, p)
		case []request:
			all = append(all, p...)
		default:
			panic(fmt.Sprintf("a sequence can't contain %T", p))
		}
	}
	return all
}

func named(name string, parts ...any) sequence { return sequence{name: name, steps: join(parts...)} }

func (r request) String() string {
	text := fmt.Sprintf("%s %s %.90s", r.as.name, r.method, r.path)
	if r.body != "" {
		text += fmt.Sprintf(" %.110s", r.body)
	}
	for i := 0; i < len(r.headers); i += 2 {
		if r.headers[i] != "Content-Type" || !slices.Contains([]string{jsonMedia, octets, v21}, r.headers[i+1]) {
			text += fmt.Sprintf(" %s: %.60s", r.headers[i], r.headers[i+1])
		}
	}
	return text
}

// http converts the request for a service. ids replaces ID1 to ID9.
func (r request) http(base string, ids *strings.Replacer) (*http.Request, error) {
	h, err := http.NewRequest(r.method, base+ids.Replace(r.path), strings.NewReader(ids.Replace(r.body)))
	if err != nil {
		return nil, err
	}
	h.Header = http.Header{
		"X-Identity-Status": {"Confirmed"}, "X-User-Id": {r.as.name}, "X-Project-Id": {r.as.project}, "X-Roles": {r.as.roles},
		"Accept": {jsonMedia},
	}
	for i := 0; i < len(r.headers); i += 2 {
		h.Header.Set(r.headers[i], ids.Replace(r.headers[i+1]))
	}
	return h, nil
}
