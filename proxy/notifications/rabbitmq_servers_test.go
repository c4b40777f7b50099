//go:build servers

package notifications

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

func TestErrorHasReasonOfBrokerThatBlocks(t *testing.T) {
	server := testenv.RabbitMQ(t)
	server.Control(t, "set_disk_free_limit", "1000000GB")
	defer server.Control(t, "set_disk_free_limit", "50MB")
	url := image.Secret("rabbit://" + server.Addr)
	r, err := NewRabbitMQ(RabbitMQConfig{TransportURL: url, Topics: []string{"t"}, ControlExchange: "glance"})
	testkit.Must(t, err)
	defer r.Close()
	testkit.Eventually(t, func() (bool, string) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, _, err := r.Deliver(ctx, newEvents(0, 2))
		return strings.Contains(fmt.Sprint(err), "low on disk"), fmt.Sprint(err)
	})
}
