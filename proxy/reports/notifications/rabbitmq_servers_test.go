//go:build servers

package notifications

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"

	amqp "github.com/rabbitmq/amqp091-go"
)

func TestErrorHasReasonOfBrokerThatBlocks(t *testing.T) {
	server := testenv.RabbitMQ(t)
	server.Control(t, "set_disk_free_limit", "1000000GB")
	defer server.Control(t, "set_disk_free_limit", "50MB")
	url := secret.Text("rabbit://" + server.Addr)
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

func TestRefusedQueueStopsOnlyItsEvents(t *testing.T) {
	server := testenv.RabbitMQ(t)
	server.Control(t, "add_user", "limited", "password")
	server.Control(t, "set_permissions", "limited", `^(limited|limited\.info)$`, ".*", ".*")
	url := secret.Text("rabbit://limited:password@" + server.Addr)
	r, err := NewRabbitMQ(RabbitMQConfig{TransportURL: url, Topics: []string{"limited"}, ControlExchange: "limited"})
	testkit.Must(t, err)
	defer r.Close()
	events := newEvents(0, 4)
	events[2].Priority = "ERROR"
	if done, _, err := r.Deliver(t.Context(), events); done != 2 || !mayConcernOneEvent(err) {
		t.Errorf("%d events before the refused one: %v", done, err)
	}
	if done, _, err := r.Deliver(t.Context(), events[3:]); done != 1 || err != nil {
		t.Errorf("%d events after the refused one: %v", done, err)
	}
}

// refuseTransientQueues lets an older broker answer like RabbitMQ 4.3, and returns the address for clients.
func refuseTransientQueues(t *testing.T, broker string) string {
	const reason = "INTERNAL_ERROR - Feature `transient_nonexcl_queues` is deprecated."
	const queueDeclare, passiveOrDurable = "\x00\x32\x00\x0a", 3
	closing := "\x00\x0a\x00\x32\x02\x1d" + string(rune(len(reason))) + reason + queueDeclare
	closing = "\x01\x00\x00\x00\x00\x00" + string(rune(len(closing))) + closing + "\xce"
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() { ln.Close(); running.Wait() })
	relay := func(client, server net.Conn) {
		defer server.Close()
		io.CopyN(server, client, 8) // the name of the protocol
		for head := make([]byte, 7); ; {
			if _, err := io.ReadFull(client, head); err != nil {
				return
			}
			rest := make([]byte, binary.BigEndian.Uint32(head[3:])+1)
			io.ReadFull(client, rest)
			if head[0] == 1 && string(rest[:4]) == queueDeclare && rest[7+rest[6]]&passiveOrDurable == 0 {
				io.WriteString(client, closing)
				return
			}
			server.Write(append(head, rest...))
		}
	}
	running.Go(func() {
		for client, err := ln.Accept(); err == nil; client, err = ln.Accept() {
			server, err := net.Dial("tcp", broker)
			if err != nil {
				t.Error(err)
				return
			}
			running.Go(func() { relay(client, server) })
			running.Go(func() { io.Copy(client, server); client.Close() })
		}
	})
	return ln.Addr().String()
}

func TestBrokerWithoutTransientQueuesGetsQuorumQueues(t *testing.T) {
	url := secret.Text("rabbit://" + refuseTransientQueues(t, testenv.RabbitMQ(t).Addr))
	r, err := NewRabbitMQ(RabbitMQConfig{TransportURL: url, Topics: []string{"new"}, ControlExchange: "new"})
	testkit.Must(t, err)
	defer r.Close()
	if done, _, err := r.Deliver(t.Context(), newEvents(0, 2)); done != 2 || err != nil {
		t.Fatalf("%d events: %v", done, err)
	}
	// A service with rabbit_quorum_queue declares both in this way.
	testkit.Must(t, r.ch.ExchangeDeclare("new", "topic", true, false, false, false, nil))
	_, err = r.ch.QueueDeclare("new.info", true, false, false, false, amqp.Table{"x-queue-type": "quorum"})
	testkit.Must(t, err)
}
