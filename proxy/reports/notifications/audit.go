package notifications

import (
	"cmp"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
)

// Audit is the begin or the end of a request to the API. Its event has the format CADF (Cloud Auditing
// Data Federation), as keystonemiddleware's filter audit writes it for Glance.
type Audit struct {
	AuditedRequest
	Service AuditedService
}

// AuditedRequest is a request to the API. It contains no token.
type AuditedRequest struct {
	ID, RequestID     string // a UUID, the same at the begin and at the end, and X-Openstack-Request-Id
	Begin             time.Time
	Method, Path      string // Path includes the query
	Client, UserAgent string // address and program of the client
	// The caller is unknown if the authentication has failed, and without authentication.
	UserID, UserName, ProjectID string
	IdentityStatus              string // Confirmed, Invalid, or "" without authentication
	Status                      string // status code of the response; "": the request begins
}

// AuditedService is the Image service in Keystone's catalog. Empty fields are unknown.
type AuditedService struct{ Name, AdminURL, InternalURL, PublicURL string }

// unknown is the value of CADF for missing information.
const unknown = "unknown"

// hiddenToken stands for an empty token in keystonemiddleware. Unlike it, Glimpse never writes parts of real ones.
const hiddenToken = " xxxxxxxx "

// auditedParts are the parts of a path that name a kind of resource, with the kind of the part that
// follows. They are the section path_keywords in pycadf's glance_api_audit_map.conf.
var auditedParts = map[string]string{"detail": "None", "file": "None", "images": "image", "members": "member", "tags": "tag"}

func (a Audit) events(s Source) []registry.Event {
	kind := "audit.http.request"
	if a.Status != "" {
		kind = "audit.http.response"
	}
	return s.build(kind, info, subject(a.Path), a.payload())
}

// Log returns the type and the payload of the event as text.
func (a Audit) Log() (kind, payload string) {
	e := a.events(Source{})[0]
	return e.Type, string(e.Payload)
}

// subject returns the path without its query: the database accepts short texts only, and clients may send any bytes.
func subject(path string) string {
	path, _, _ = strings.Cut(path, "?")
	path = strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, path)
	return path[:min(len(path), 255)]
}

func (a Audit) payload() object {
	path, _, _ := strings.Cut(a.Path, "?")
	p := object{
		"typeURI": "http://schemas.dmtf.org/cloud/audit/1.0/event", "eventType": "activity", "id": a.ID, "eventTime": formatCADF(a.Begin),
		"action": auditAction(a.Method, path), "outcome": "pending", "requestPath": a.Path, "observer": object{"id": "target"},
		"tags": []string{"correlation_id?value=" + image.NameBasedID(a.ID)},
		"initiator": object{
			"typeURI": "service/security/account/user", "id": orUnknown(a.UserID), "name": orUnknown(a.UserName), "project_id": orUnknown(a.ProjectID), "request_id": a.RequestID,
			"host": object{"address": a.Client, "agent": a.UserAgent}, "credential": object{"token": hiddenToken, "identity_status": orUnknown(a.IdentityStatus)},
		},
		"target": a.Service.target(path),
	}
	if a.Status == "" {
		return p
	}
	p["outcome"] = "failure"
	if a.Status[0] == '2' || a.Status[0] == '3' {
		p["outcome"] = "success"
	}
	p["reason"] = object{"reasonType": "HTTP", "reasonCode": a.Status}
	p["reporterchain"] = []object{{"role": "modifier", "reporter": object{"id": "target"}, "reporterTime": formatCADF(time.Now())}}
	return p
}

func (s AuditedService) target(path string) object {
	if s.Name == "" { // there is no Keystone
		s.Name = "glance"
	}
	return object{"typeURI": auditedType(path), "id": s.Name, "name": s.Name, "addresses": []object{
		{"name": "admin", "url": orUnknown(s.AdminURL)}, {"name": "private", "url": orUnknown(s.InternalURL)}, {"name": "public", "url": orUnknown(s.PublicURL)},
	}}
}

// auditAction returns the action of a request. Like keystonemiddleware, it calls a download a list.
func auditAction(method, path string) string {
	path = strings.TrimSuffix(path, "/")
	_, names := auditedParts[cleanPart(path[strings.LastIndexByte(path, '/')+1:])]
	switch method {
	case "POST":
		if names {
			return "create"
		}
		return "update"
	case "GET":
		if names {
			return "read/list"
		}
		return "read"
	case "PUT", "PATCH":
		return "update"
	case "DELETE":
		return "delete"
	case "HEAD":
		return "read"
	}
	return unknown
}

// auditedType returns the type of the resource in a path, such as service/storage/image/images/image/file.
func auditedType(path string) string {
	uri, previous := "service/storage/image", ""
	if strings.HasPrefix(path, "/glimpse/") { // a compressed upload has the type of a plain one
		path = strings.TrimSuffix(path, ".zst")
	}
	for part := range strings.SplitSeq(path, "/") {
		part = cleanPart(part)
		if _, ok := auditedParts[part]; ok {
			uri += "/" + part
		} else if kind, ok := auditedParts[previous]; ok {
			uri += "/" + kind
		}
		previous = part
	}
	return uri
}

func cleanPart(part string) string { return strings.TrimSuffix(part, ".json") }

func formatCADF(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000000-0700") }

func orUnknown(s string) string { return cmp.Or(s, unknown) }
