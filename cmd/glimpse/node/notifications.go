package node

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/reports/notifications"
	"glimpse/registry"
	"glimpse/registry/base/dial"
	"glimpse/registry/base/pemfile"
	"glimpse/registry/periodic"
)

// openTargets returns the configured receivers of events. It sends nothing.
func openTargets(c config.Notifications) (all []notifications.Target, err error) {
	if c.TransportURL != "" {
		if c.SSL {
			if c.TLS, err = pemfile.ClientTLS(c.SSLCAFile, c.SSLCertFile, c.SSLKeyFile); err != nil {
				return nil, fmt.Errorf("notifications.ssl: %w", err)
			}
		}
		r, err := notifications.NewRabbitMQ(c.RabbitMQConfig)
		if err != nil {
			return nil, fmt.Errorf("notifications.transport_url: %w", err)
		}
		all = append(all, r)
	}
	if c.WebhookURL != "" {
		conf, err := pemfile.ClientTLS(c.WebhookCAFile, "", "")
		if err != nil {
			return nil, fmt.Errorf("notifications.webhook_ca_file: %w", err)
		}
		all = append(all, &notifications.Webhook{URL: c.WebhookURL, Token: c.WebhookToken, Source: c.DefaultPublisherID, HTTP: &http.Client{
			Transport: dial.NewTransport(&http.Transport{
				Proxy: http.ProxyFromEnvironment, DialContext: dial.Dialer{}.DialContext, TLSClientConfig: conf,
				MaxResponseHeaderBytes: 64 << 10, IdleConnTimeout: time.Minute,
			}),
			//mutate:replace TestEventsContainNoSecrets http.ErrUseLastResponse => nil
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // the token is only for this server
		}})
	}
	return all, nil
}

// notifier delivers events in the background. Its zero value does nothing.
type notifier struct {
	targets   []notifications.Target // opened before the database, so that a mistake changes nothing
	relays    []*notifications.Relay
	downloads *notifications.Queue // nil: no receiver is configured
	audited   *notifications.Queue
}

func newNotifier(c config.Config, targets []notifications.Target, events registry.Events, nodeID string, m *metrics, log *slog.Logger) notifier {
	if len(targets) == 0 {
		return notifier{}
	}
	// Many audited requests must not displace the events of downloads. The counters exist from the start, so
	// that Prometheus notices their first increase.
	queue := func(name string) *notifications.Queue {
		return notifications.NewQueue(storage.EventSource(c), events, m.eventsDropped.WithLabelValues(name).Inc, log)
	}
	n := notifier{targets: targets, downloads: queue("downloads"), audited: queue("audit")}
	for _, t := range targets {
		m.observeEvents(t.Name(), 0, 0, 0)
		n.relays = append(n.relays, &notifications.Relay{
			Events: events, Target: t, Node: nodeID, Most: int64(c.Notifications.MaxQueued), Poll: time.Second, Log: log.With("target", t.Name()), Observe: m.observeEvents,
		})
	}
	return n
}

// register adds the delivery of events to r. run delivers them until ctx ends.
func (n notifier) register(ctx context.Context, r *periodic.Runner) (run func()) {
	if n.downloads == nil {
		return func() {}
	}
	relaying, stop := context.WithCancel(context.WithoutCancel(ctx))
	var relays []func()
	for _, relay := range n.relays {
		relays = append(relays, relay.Register(relaying, r))
	}
	return func() {
		var running, queues sync.WaitGroup
		for _, relay := range relays {
			running.Go(relay)
		}
		queues.Go(func() { n.downloads.Run(ctx) })
		queues.Go(func() { n.audited.Run(ctx) })
		queues.Wait()
		stop()
		running.Wait()
	}
}

// onRequest returns the function that makes audit events, or nil if there are none. keystone can be nil.
func (n notifier) onRequest(c config.AuditEvents, keystone *identity.KeystoneAuth, log *slog.Logger) func(notifications.AuditedRequest) {
	if c.Driver == "noop" {
		return nil
	}
	return func(r notifications.AuditedRequest) {
		if slices.ContainsFunc(c.IgnoreReqList, func(method string) bool { return strings.EqualFold(method, r.Method) }) {
			return
		}
		a := notifications.Audit{AuditedRequest: r}
		if keystone != nil {
			s := keystone.ImageService()
			a.Service = notifications.AuditedService{Name: s.Name, AdminURL: s.URLs["admin"], InternalURL: s.URLs["internal"], PublicURL: s.URLs["public"]}
		}
		if c.Driver == "log" {
			kind, payload := a.Log()
			log.Info("audit event", "type", kind, "payload", payload)
			return
		}
		n.audited.Add(a)
	}
}
