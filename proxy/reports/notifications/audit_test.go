package notifications

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestAuditEventsHaveActionAndTypeOfRequest(t *testing.T) {
	for _, c := range [][4]string{ // results of keystonemiddleware with glance_api_audit_map.conf
		{"GET", "/v2/images", "read/list", "service/storage/image/images"},
		{"POST", "/v2/images", "create", "service/storage/image/images"},
		{"GET", "/v2/images/i", "read", "service/storage/image/images/image"},
		{"PATCH", "/v2/images/i", "update", "service/storage/image/images/image"},
		{"PUT", "/v2/images/i/file", "update", "service/storage/image/images/image/file"},
		{"PUT", "/glimpse/v1/images/i/file.zst", "update", "service/storage/image/images/image/file"}, // as /file
		{"PUT", "/v2/images/i/tags/file.zst", "update", "service/storage/image/images/image/tags/tag"},
		{"GET", "/v2/images/i/file", "read/list", "service/storage/image/images/image/file"},
		{"POST", "/v2/images/i/members", "create", "service/storage/image/images/image/members"},
		{"DELETE", "/v2/images/i/members/p", "delete", "service/storage/image/images/image/members/member"},
		{"PUT", "/v2/images/i/tags/t/", "update", "service/storage/image/images/image/tags/tag"},
		{"POST", "/v2/images/i/actions/deactivate", "update", "service/storage/image/images/image"},
		{"HEAD", "/v2/schemas/image", "read", "service/storage/image"},
		{"OPTIONS", "/v2/images", "unknown", "service/storage/image/images"},
	} {
		if action, uri := auditAction(c[0], c[1]), auditedType(c[1]); action != c[2] || uri != c[3] {
			t.Errorf("%s %s: %s, %s", c[0], c[1], action, uri)
		}
	}
}

func TestAuditEventsOfRequestBelongTogether(t *testing.T) {
	a := Audit{ID: "0a5f0c7e-0d4c-4a0e-9c5e-7d2f3f0c1b2a", Begin: time.Date(2026, 12, 22, 7, 0, 0, 5000, time.UTC), Method: "GET", Path: "/v2/images?name=a", UserID: "u"}
	read := func() (kind string, payload map[string]any) {
		kind, text := a.Log()
		if err := json.Unmarshal([]byte(text), &payload); err != nil {
			t.Fatal(err)
		}
		return kind, payload
	}
	kind, first := read()
	if kind != "audit.http.request" || first["outcome"] != "pending" || first["eventTime"] != "2026-12-22T07:00:00.000005+0000" || first["requestPath"] != a.Path {
		t.Errorf("%s %v", kind, first)
	}
	for status, outcome := range map[string]string{"200": "success", "302": "success", "404": "failure", "500": "failure"} {
		a.Status = status
		kind, second := read()
		if kind != "audit.http.response" || second["outcome"] != outcome || second["reason"].(map[string]any)["reasonCode"] != status {
			t.Errorf("%s %v", kind, second)
		}
		delete(second, "reason")
		delete(second, "reporterchain")
		second["outcome"] = "pending"
		if d := cmp.Diff(first, second); d != "" {
			t.Error(d)
		}
	}
}

// The database refuses other texts, and all later events would wait.
func TestSubjectOfAuditEventIsShortASCII(t *testing.T) {
	for path, want := range map[string]string{
		"/v2/images?a=b": "/v2/images", "/v2/\xff\U0001f600\n": "/v2/???", "/" + strings.Repeat("ä", 1000): "/" + strings.Repeat("?", 254),
	} {
		if got := subject(path); got != want {
			t.Errorf("%q: %q", path, got)
		}
	}
}
