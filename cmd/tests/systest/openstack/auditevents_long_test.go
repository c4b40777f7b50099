//go:build long

package openstack

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	amqp "github.com/rabbitmq/amqp091-go"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// glanceWithAudit adds keystonemiddleware's filter audit to a Glance, as its documentation describes.
const glanceWithAudit = testenv.GlanceChecksTokens + `
[paste_deploy]
config_file = %[2]s
[audit_middleware_notifications]
driver = messagingv2
topics = glance
transport_url = %[3]s`

const auditFilter = `
[filter:audit]
paste.filter_factory = keystonemiddleware.audit:filter_factory
audit_map_file = /etc/pycadf/glance_api_audit_map.conf
`

// Glance with keystonemiddleware and Glimpse carry out the same requests. An auditor sees the same events.
func TestAuditEventsAreThoseOfKeystonemiddleware(t *testing.T) {
	testenv.Need(t, "glance-api", "mariadbd")
	broker, k := testenv.RabbitMQ(t), testenv.Keystone(t)
	url := "rabbit://guest:guest@" + broker.Addr + "/"
	paste, err := os.ReadFile("/etc/glance/glance-api-paste.ini")
	testkit.Must(t, err)
	file := filepath.Join(t.TempDir(), "paste.ini")
	testkit.Must(t, os.WriteFile(file, []byte(strings.ReplaceAll(string(paste), "authtoken context", "authtoken audit context")+auditFilter), 0o600))
	dsn, folder := testenv.MariaDB(t), t.TempDir()
	testenv.GlanceDB(t, dsn)
	g := testenv.Glance(t, dsn, folder, fmt.Sprintf(glanceWithAudit, k.URL, file, url))
	k.SetImageEndpoint(t, g.URL(""))
	n := testenv.Glimpse(t, "registry.url="+dsn, "stores.main.path="+folder, "notifications.transport_url="+url, "notifications.topics=[glimpse]", "notifications.audit.driver=messagingv2",
		"auth.mode=keystone", "auth.keystone.auth_url="+k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw")
	conn, err := amqp.Dial("amqp://guest:guest@" + broker.Addr + "/")
	testkit.Must(t, err)
	defer conn.Close()

	token := k.Token(t, "demo", "demopw", "demo")
	events := map[string][]notice{}
	for topic, a := range map[string]nodetest.API{"glance": nodetest.On(t, g.Addr).WithToken(token), "glimpse": nodetest.On(t, n.API).WithToken(token)} {
		a.Headers = []string{"User-Agent", "auditor/1"}
		id := a.Create("audited", "raw")
		var codes []int
		for _, r := range [][4]string{
			{"GET", "/v2/images?limit=1&sort=name:asc", "", ""},
			{"GET", "/v2/images/ID", "", ""},
			{"PATCH", "/v2/images/ID", `[{"op": "replace", "path": "/name", "value": "new"}]`, "application/openstack-images-v2.1-json-patch"},
			{"PUT", "/v2/images/ID/file", "0123456789", "application/octet-stream"},
			{"GET", "/v2/images/ID/file", "", ""},
			{"PUT", "/v2/images/ID/tags/t", "", ""},
			{"DELETE", "/v2/images/ID/tags/t", "", ""},
			{"GET", "/v2/images/ID/members", "", ""},
			{"GET", "/v2/schemas/image", "", ""},
			{"GET", "/v2/images/3b72d9d5-fb48-4646-b385-dfbe4f6efa56", "", ""}, // there is none
			{"GET", "/v2/metadefs/namespaces", "", ""},
			{"GET", "/v2/nothing", "", ""},
			{"DELETE", "/v2/images/ID", "", ""},
		} {
			code, _ := a.Text(r[0], strings.ReplaceAll(r[1], "ID", id), r[2], "Content-Type", r[3])
			codes = append(codes, code)
		}
		for _, other := range []string{"wrong", ""} {
			code, _ := a.WithToken(other).Text("GET", "/v2/images", "")
			codes = append(codes, code)
		}
		t.Log(topic, codes)
		events[topic] = readAuditEvents(t, conn, topic+".info", 1+len(codes), id)
	}
	if d := cmp.Diff(events["glance"], events["glimpse"]); d != "" {
		t.Errorf("the events differ (-keystonemiddleware +Glimpse):\n%s", d)
	}
}

// readAuditEvents returns the events of all responses from a queue, with placeholders for the values that differ
// between requests.
func readAuditEvents(t *testing.T, conn *amqp.Connection, queue string, responses int, image string) (all []notice) {
	t.Helper()
	for range responses {
		for _, e := range readNotices(t, conn, queue, "audit.http.response") {
			if !strings.HasPrefix(e.Type, "audit.") {
				continue
			}
			b, err := json.Marshal(e.Payload)
			testkit.Must(t, err)
			var p map[string]any
			testkit.Must(t, json.Unmarshal([]byte(strings.ReplaceAll(string(b), image, "the image")), &p))
			for _, name := range []string{"id", "eventTime"} {
				if s, ok := p[name].(string); !ok || s == "" {
					t.Errorf("%s is %v", name, p[name])
				}
				p[name] = "different"
			}
			if tag := p["tags"].([]any)[0].(string); !strings.HasPrefix(tag, "correlation_id?value=") || len(tag) != 57 {
				t.Errorf("tag %s", tag)
			}
			delete(p, "tags")
			if steps, ok := p["reporterchain"].([]any); ok {
				steps[0].(map[string]any)["reporterTime"] = "different"
			}
			from := p["initiator"].(map[string]any)
			delete(from, "request_id") // Glance's pipeline does not give it to the filter
			credential := from["credential"].(map[string]any)
			delete(credential, "token")
			if credential["identity_status"] == "Invalid" {
				delete(p, "target") // the filter finds the service in the catalog of a valid token
			}
			e.Payload = p
			all = append(all, e)
		}
	}
	if len(all) != 2*responses {
		t.Errorf("%d events of %d requests", len(all), responses)
	}
	return all
}
