package commands

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/ops/activity"
	"glimpse/proxy/api/jsonpatch"
)

func (s testService) send(method, path, body, requestID string) int {
	q, err := http.NewRequest(method, s.url+path, strings.NewReader(body))
	testkit.Must(s.t, err)
	q.Header.Set("X-Openstack-Request-Id", requestID)
	if q.Header.Set("Content-Type", "application/json"); method == http.MethodPatch {
		q.Header.Set("Content-Type", jsonpatch.MediaTypeV21)
	}
	resp, err := http.DefaultClient.Do(q)
	testkit.Must(s.t, err)
	resp.Body.Close()
	return resp.StatusCode
}

func TestBothKindsOfNodeTellWhoHasChangedAnImage(t *testing.T) {
	behind := startTestNode(t, "cache.disk.size=0")
	front := startTestNode(t, "cache.disk.size=0", "registry.url="+behind.url)
	both := []testService{behind, front}
	id := behind.push("--name a --disk-format raw --container-format bare", 1000)
	set := func(field, value string) string {
		return `{"op": "add", "path": "/` + field + `", "value": "` + value + `"}`
	}
	for i, c := range []struct {
		request, body string
		code          int
		want          string
	}{
		{"POST ", `{"name": "x\n\t\u001b[2J\u202e", "key": "SECRET"}`, 201, `create "x   [2J\u202e": key, name="x   [2J\u202e"`},
		{"PATCH /ID", "[" + set("key", "SECRET") + "," + set("member", "SECRET") + "]", 200, `update "a": key, member`},
		{"PATCH /ID", "[" + set("key", "SECRET") + "," + set("name", "b") + "]", 200, `update "a": name="b"`},
		{"PATCH /ID", "[" + set("name", "b") + "]", 200, ""},
		{"PATCH /ID", "[]", 200, ""},
		{"PATCH /ID", "[" + set("status", "queued") + "]", 403, ""},
		{"PATCH /ID", `[{"op": "remove", "path": "/key"},` + set("owner=x", "") + "]", 200, `update "b": key, "owner=x"`},
		{"PUT /ID/tags/SECRET%0A", "", 204, `add_tag "b": tags`},
		{"DELETE /ID/tags/SECRET%0A", "", 204, `remove_tag "b": tags`},
		{"POST /ID/members", `{"member": "p q", "name": "SECRET"}`, 200, `add_member "b": member="p q"`},
		{"PUT /ID/members/p%20q", `{"status": "accepted"}`, 200, `update_member "b": member="p q", status="accepted"`},
		{"DELETE /ID/members/p%20q", "", 204, `remove_member "b": member="p q"`},
		{"PATCH /ID", "[" + set("visibility", "public") + "," + set("owner", "o") + "]", 200, `update "b": owner="o", visibility="public"`},
		{"POST /ID/actions/reactivate", "", 204, ""},
		{"POST /ID/actions/deactivate", "", 204, `deactivate "b": status="deactivated"`},
		{"POST /ID/actions/reactivate", "", 204, `reactivate "b": status="active"`},
		{"DELETE /ID", "", 204, `delete "b"`},
	} {
		method, path, _ := strings.Cut(strings.Replace(c.request, "ID", id, 1), " ")
		if code := front.send(method, "/v2/images"+path, c.body, fmt.Sprint("req-", i)); code != c.code {
			t.Fatalf("%s %s: status %d", c.request, c.body, code)
		}
		for _, s := range both {
			got, text := "", s.operator(fmt.Sprint("transfers --json --request req-", i), 0)
			for _, change := range decode[activity.Transfers](t, text).Changes {
				got += strings.Replace(describeChange(change), " ("+change.Image+")", "", 1)
			}
			if got != c.want || strings.Contains(text, "SECRET") {
				t.Errorf("%s: got %s, want %s: %s", c.request, got, c.want, text)
			}
		}
	}
	for _, s := range both {
		for _, what := range []string{"a", "b", id} {
			s.operator("transfers --image "+what, 0, `update "a"`, `delete "b"`, "from 127.0.0.1", "Changes are known since")
		}
		if text := s.operator("transfers --kind change", 0, "[2J"); strings.ContainsAny(text, "\x1b\u202e") {
			t.Errorf("a name controls the terminal: %q", text)
		}
		s.operator("transfers --kind change --limit 1", 0, "delete", "Earlier changes match too")
		s.operator("transfers --kind change --project other", 0, "No change matches")
		s.operator("transfers --kind change --by image", 2, "no sum")
		s.operator("transfers --image unknown", 1, " id")
	}
	behind.transfer("--kind upload --image b")
	behind.create(map[string]any{"name": "b"})
	behind.operator("transfers --kind upload --image b", 0, "No transfer matches")
	behind.operator("transfers --image b", 0, `delete "b"`, `create "b"`)
}
