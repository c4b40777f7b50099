//go:build servers

package openstack

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	amqp "github.com/rabbitmq/amqp091-go"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/setup/adopt"
	"glimpse/cmd/tests/systest/nodetest"
	"glimpse/proxy/reports/notifications"
	"glimpse/registry"
)

// notice is an event as a consumer of oslo.messaging sees it.
type notice struct {
	Type     string `json:"event_type"`
	Priority string `json:"priority"`
	Payload  any    `json:"payload"`
}

// readNotices reads a queue until it has got an event of the last type.
func readNotices(t *testing.T, conn *amqp.Connection, queue, last string) (all []notice) {
	t.Helper()
	testkit.WaitUntil(t, last+" is in "+queue, func() bool {
		ch, err := conn.Channel()
		testkit.Must(t, err)
		defer ch.Close()
		m, ok, err := ch.Get(queue, true)
		if err != nil || !ok { // the first event creates the queue
			return false
		}
		var envelope struct {
			Version string `json:"oslo.version"`
			Message string `json:"oslo.message"`
		}
		testkit.Must(t, json.Unmarshal(m.Body, &envelope))
		var n notice
		testkit.Must(t, json.Unmarshal([]byte(envelope.Message), &n))
		all = append(all, n)
		return n.Type == last
	})
	return all
}

// Glance and Glimpse carry out the same requests. A consumer sees the same events with the same
// payloads.
func TestEventsAreThoseOfGlance(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "glance-api", "mariadbd")
	broker := testenv.RabbitMQ(t)
	url := "rabbit://guest:guest@" + broker.Addr + "/"
	dsn, folder := testenv.MariaDB(t), t.TempDir()
	n := testenv.Glimpse(t, "registry.url="+dsn, "stores.main.path="+folder, "notifications.transport_url=rabbit://guest:guest@127.0.0.1:1,guest:guest@"+broker.Addr+"/", "notifications.topics=[glimpse]")
	policy := filepath.Join(t.TempDir(), "policy.yaml")
	testkit.Must(t, os.WriteFile(policy, []byte(`"metadef_admin": ""`), 0o600)) // callers have no roles
	g := testenv.Glance(t, dsn, folder, "[oslo_policy]", "policy_file = "+policy, "[oslo_messaging_notifications]", "driver = messagingv2", "topics = glance", "transport_url = "+url)
	conn, err := amqp.Dial("amqp://guest:guest@" + broker.Addr + "/")
	testkit.Must(t, err)
	defer conn.Close()

	file := filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 1<<20)
	events := map[string][]notice{}
	for topic, a := range map[string]nodetest.API{"glance": nodetest.On(t, g.Addr), "glimpse": nodetest.On(t, n.API)} {
		code, body := a.Text("POST", "/v2/images", `{"name": "ä", "disk_format": "raw", "container_format": "bare", "color": "red", "tags": ["b", "a"], "min_ram": 5}`, "Content-Type", "application/json")
		if code != 201 {
			t.Fatal(code, body)
		}
		var m struct{ ID string }
		testkit.Must(t, json.Unmarshal([]byte(body), &m))
		a.Upload(m.ID, file)
		for _, r := range [][3]string{
			{"PATCH", "", `[{"op": "replace", "path": "/name", "value": "new"}, {"op": "add", "path": "/kernel_id", "value": null}]`},
			{"PUT", "/tags/c", ""},
			{"POST", "/members", `{"member": "p"}`},
			{"DELETE", "/members/p", ""},
			{"POST", "/actions/deactivate", ""},
			{"POST", "/actions/reactivate", ""},
			{"GET", "/file", ""},
			{"POST", "/v2/metadefs/namespaces", `{"namespace": "n-TOPIC", "display_name": "N", "visibility": "public", "owner": "p"}`},
			{"POST", "/v2/metadefs/namespaces/n-TOPIC/objects", `{"name": "o", "description": "d", "properties": {"p": {"type": "integer", "title": "P", "minimum": 1, "default": "2"}}, "required": ["p"]}`},
			{"PUT", "/v2/metadefs/namespaces/n-TOPIC/objects/o", `{"name": "o2", "description": "d", "properties": {"p": {"type": "string", "title": "P"}}, "required": ["p"]}`},
			{"DELETE", "/v2/metadefs/namespaces/n-TOPIC/objects/o2", ""},
			{"POST", "/v2/metadefs/namespaces/n-TOPIC/properties", `{"name": "q", "type": "array", "title": "Q", "items": {"type": "string", "enum": ["a"]}, "uniqueItems": true}`},
			{"PUT", "/v2/metadefs/namespaces/n-TOPIC/properties/q", `{"name": "q", "type": "string", "title": "Q2"}`},
			{"DELETE", "/v2/metadefs/namespaces/n-TOPIC/properties/q", ""},
			{"POST", "/v2/metadefs/namespaces/n-TOPIC/tags/t", ""},
			{"PUT", "/v2/metadefs/namespaces/n-TOPIC/tags/t", `{"name": "t2"}`},
			{"DELETE", "/v2/metadefs/namespaces/n-TOPIC/tags/t2", ""},
			{"POST", "/v2/metadefs/namespaces/n-TOPIC/resource_types", `{"name": "OS::Glance::Image", "prefix": "x_"}`},
			{"DELETE", "/v2/metadefs/namespaces/n-TOPIC/resource_types/OS::Glance::Image", ""},
			{"PUT", "/v2/metadefs/namespaces/n-TOPIC", `{"namespace": "n-TOPIC", "display_name": "N2", "visibility": "public", "owner": "p"}`},
			{"DELETE", "/v2/metadefs/namespaces/n-TOPIC", ""},
			{"DELETE", "", ""},
		} {
			path := strings.ReplaceAll(r[1], "TOPIC", topic)
			if !strings.HasPrefix(path, "/v2/") {
				path = "/v2/images/" + m.ID + path
			}
			if code, body := a.Text(r[0], path, strings.ReplaceAll(r[2], "TOPIC", topic), "Content-Type", contentType(r[0])); code >= 300 {
				t.Errorf("%s: %s %s: %d %s", topic, r[0], r[1], code, body)
			}
		}
		for _, e := range readNotices(t, conn, topic+".info", "image.delete") {
			if e.Type == "image.send" { // its place among the other events is not fixed
				events[topic+" send"] = append(events[topic+" send"], anonymous(t, e, m.ID))
				continue
			}
			events[topic] = append(events[topic], anonymous(t, e, m.ID))
		}
		if len(events[topic+" send"]) == 0 {
			for _, e := range readNotices(t, conn, topic+".info", "image.send") {
				events[topic+" send"] = append(events[topic+" send"], anonymous(t, e, m.ID))
			}
		}
	}
	if d := cmp.Diff(events["glance"], events["glimpse"]); d != "" {
		t.Errorf("the events differ (-Glance +Glimpse):\n%s", d)
	}
	if d := cmp.Diff(events["glance send"], events["glimpse send"]); d != "" {
		t.Errorf("the events of the download differ (-Glance +Glimpse):\n%s", d)
	}
}

func contentType(method string) string {
	if method == "PATCH" {
		return "application/openstack-images-v2.1-json-patch"
	}
	return "application/json"
}

// anonymous replaces the id and the times, which are different for each image.
func anonymous(t *testing.T, n notice, id string) notice {
	t.Helper()
	payload, ok := n.Payload.(map[string]any)
	if !ok {
		t.Fatalf("%s has the payload %v", n.Type, n.Payload)
	}
	for name, value := range payload {
		text, isText := value.(string)
		switch {
		case name == "tags": // their order is random in Glance
			slices.SortFunc(value.([]any), func(a, b any) int { return strings.Compare(a.(string), b.(string)) })
		case isText && (name == "namespace" || name == "namespace_old"):
			payload[name] = "the namespace"
		case value == id:
			payload[name] = "the id"
		case isText && (name == "created_at" || name == "updated_at" || name == "deleted_at"):
			if len(text) != len("2026-01-02T15:04:05Z") {
				t.Errorf("%s: %s is %q", n.Type, name, text)
			}
			payload[name] = "a time"
		}
	}
	return n
}

// RabbitMQ confirms events that no queue receives. A queue that is not durable disappears when
// its server restarts.
func TestEventsAreSentAfterTheirQueueHasDisappeared(t *testing.T) {
	t.Parallel()
	broker := testenv.RabbitMQ(t)
	n := testenv.Glimpse(t, "notifications.transport_url=rabbit://guest:guest@"+broker.Addr+"/", "notifications.topics=[gone]")
	conn, err := amqp.Dial("amqp://guest:guest@" + broker.Addr + "/")
	testkit.Must(t, err)
	defer conn.Close()
	a := nodetest.On(t, n.API)
	a.Create("first", "raw")
	readNotices(t, conn, "gone.info", "image.create")
	ch, err := conn.Channel()
	testkit.Must(t, err)
	_, err = ch.QueueDelete("gone.info", false, false, false)
	testkit.Must(t, err)
	a.Create("second", "raw")
	readNotices(t, conn, "gone.info", "image.create")
}

// osloSender sends an event with the settings of each file in its arguments.
const osloSender = `
import sys
import oslo_messaging
from oslo_config import cfg
for file in sys.argv[1:]:
    conf = cfg.ConfigOpts()
    conf(["--config-file", file], default_config_dirs=[])
    transport = oslo_messaging.get_notification_transport(conf)
    target = oslo_messaging.Target(topic=conf.control_exchange + ".info")
    transport._send_notification(target, {}, {}, 2.0, retry=0)
`

// All services share the queues. RabbitMQ refuses a service that declares an existing queue with other arguments.
func TestOtherServicesCanUseTheQueuesThatGlimpseCreates(t *testing.T) {
	t.Parallel()
	testenv.NeedFile(t, "/usr/lib/python3/dist-packages/oslo_messaging/transport.py")
	broker := testenv.RabbitMQ(t)
	args := []string{"-c", osloSender}
	for i, options := range []string{
		"amqp_durable_queues = true",
		"amqp_auto_delete = true",
		"rabbit_ha_queues = true", // RabbitMQ does not compare its argument
		"rabbit_quorum_delivery_limit = 5",
		"rabbit_quorum_queue = true\nrabbit_quorum_delivery_limit = 5\n" +
			"rabbit_quroum_max_memory_length = 7\nrabbit_quroum_max_memory_bytes = 5000000000",
	} {
		file := testkit.TempFile(t, fmt.Appendf(nil, "[DEFAULT]\ncontrol_exchange = shared%d\ntransport_url = rabbit://guest:guest@%s/\n"+
			"[database]\nconnection = sqlite:///glance.db\n[oslo_messaging_notifications]\ndriver = messagingv2\ntopics = shared%[1]d\n"+
			"[oslo_messaging_rabbit]\n%[3]s\n", i, broker.Addr, options))
		settings, err := adopt.Read([]string{file}, nil, nil)
		testkit.Must(t, err)
		adopted, err := adopt.Convert(settings, nil)
		testkit.Must(t, err)
		c, err := adopted.Config("glimpse.yaml")
		testkit.Must(t, err)
		target, err := notifications.NewRabbitMQ(c.Notifications.RabbitMQConfig)
		testkit.Must(t, err)
		_, _, err = target.Deliver(t.Context(), []registry.Event{{ID: "1", Priority: "INFO", Payload: []byte("{}")}})
		target.Close()
		testkit.Must(t, err)
		args = append(args, file)
	}
	if out, err := testenv.TryRun(t, nil, "/usr/bin/python3", args...); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
