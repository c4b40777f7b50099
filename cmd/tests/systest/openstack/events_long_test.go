//go:build long

package openstack

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The broker is away while images change. Requests succeed, and the events arrive later, in
// order and without gaps.
func TestEventsWaitForTheBroker(t *testing.T) {
	broker := testenv.RabbitMQ(t)
	n := testenv.Glimpse(t, "notifications.transport_url=rabbit://guest:guest@"+broker.Addr+"/", "notifications.topics=[waiting]", "notifications.control_exchange=waiting", "notifications.amqp_durable_queues=true")
	delivered := func(events string) bool { // the metric appears after the first run of the service
		_, text := nodetest.On(t, n.Ops).Text("GET", "/metrics", "")
		return strings.Contains(text, `glimpse_events_delivered_total{target="rabbitmq"} `+events+"\n")
	}
	a := nodetest.On(t, n.API)
	a.Create("before", "raw")
	testkit.WaitUntil(t, "the first event is delivered", func() bool { return delivered("1") })
	broker.Stop()
	var ids []string
	for range 30 {
		ids = append(ids, a.Create("during", "raw"))
	}
	n.Stop()
	n.Start()
	testkit.Must(t, broker.Start())
	testkit.WaitUntil(t, "all events are delivered", func() bool { return delivered("30") })
	conn, err := amqp.Dial("amqp://guest:guest@" + broker.Addr + "/")
	testkit.Must(t, err)
	defer conn.Close()
	var got []any
	for range 31 {
		for _, e := range readNotices(t, conn, "waiting.info", "image.create") {
			got = append(got, e.Payload.(map[string]any)["id"])
		}
	}
	for i, id := range ids {
		if got[i+1] != id {
			t.Fatalf("event %d is about %v, want %s", i, got[i+1], id)
		}
	}
}
