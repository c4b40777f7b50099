package notifications

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/ask"
	"glimpse/registry/base/dial"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"

	amqp "github.com/rabbitmq/amqp091-go"
)

const connectTimeout = 10 * time.Second

// RabbitMQConfig has the options of Glance and oslo.messaging.
type RabbitMQConfig struct {
	// as in Glance: rabbit://user:password@host:5672/vhost, also with several hosts. "": no RabbitMQ
	TransportURL secret.Text `yaml:"transport_url"`
	// each topic has the queues TOPIC.info and TOPIC.error
	Topics          []string `yaml:"topics" default:"[notifications]" rare:"true"`
	ControlExchange string   `yaml:"control_exchange" default:"glance" rare:"true"` // the exchange that leads to these queues
	// the name of the sender in each event
	DefaultPublisherID string `yaml:"default_publisher_id" default:"image.localhost" rare:"true"`
	// true: queues that the node creates are durable. Use the value of your other services
	AMQPDurableQueues bool `yaml:"amqp_durable_queues" rare:"true"`
	// true: these queues are quorum queues. Use the value of your other services
	RabbitQuorumQueue bool `yaml:"rabbit_quorum_queue" rare:"true"`
	// how often a quorum queue delivers an event. 0: RabbitMQ decides. Use the value of your other services
	RabbitQuorumDeliveryLimit int64 `yaml:"rabbit_quorum_delivery_limit" min:"0" rare:"true"`
	// the most events of a quorum queue in memory. 0: RabbitMQ decides. Use the value of your other services
	RabbitQuorumMaxMemoryLength int64 `yaml:"rabbit_quorum_max_memory_length" min:"0" rare:"true"`
	// the most bytes of a quorum queue in memory. 0: RabbitMQ decides. Use the value of your other services
	RabbitQuorumMaxMemoryBytes int64 `yaml:"rabbit_quorum_max_memory_bytes" min:"0" rare:"true"`
	// true: RabbitMQ deletes the exchange and the queues after their last use. Use the value of your other services
	AMQPAutoDelete bool `yaml:"amqp_auto_delete" rare:"true"`

	TLS *tls.Config `yaml:"-"` // nil: no encryption
}

// queueArguments returns the arguments of oslo.messaging. RabbitMQ refuses a service that declares an existing queue with
// other ones. It does not compare x-ha-policy, so rabbit_ha_queues needs no key.
func (c RabbitMQConfig) queueArguments() amqp.Table {
	if !c.RabbitQuorumQueue {
		return nil
	}
	args := amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum}
	for name, limit := range map[string]int64{
		"x-delivery-limit":       c.RabbitQuorumDeliveryLimit,
		"x-max-in-memory-length": c.RabbitQuorumMaxMemoryLength,
		"x-max-in-memory-bytes":  c.RabbitQuorumMaxMemoryBytes,
	} {
		if limit > 0 {
			args[name] = limit
		}
	}
	return args
}

// RabbitMQ sends events to a broker, in the format 2.0 of oslo.messaging.
type RabbitMQ struct {
	config  RabbitMQConfig
	brokers []broker
	vhost   string
	next    int // index of the broker for the next connection

	conn     *amqp.Connection // nil: not connected
	ch       *amqp.Channel
	returned chan amqp.Return // events that no queue has received; the broker confirms them too
	blocked  chan amqp.Blocking
	bound    map[string]bool // routing keys with a queue
}

// NewRabbitMQ returns a target. It connects when it delivers the first event.
func NewRabbitMQ(c RabbitMQConfig) (*RabbitMQ, error) {
	brokers, vhost, err := parseTransportURL(c.TransportURL, c.TLS != nil)
	if err != nil {
		return nil, err
	}
	return &RabbitMQ{config: c, brokers: brokers, vhost: vhost}, nil
}

// Name implements Target.
func (*RabbitMQ) Name() string { return "rabbitmq" }

// Close closes the connection.
func (r *RabbitMQ) Close() {
	if r.conn != nil {
		_ = r.conn.CloseDeadline(time.Now().Add(connectTimeout)) // all accepted events are confirmed already
		r.conn = nil
	}
}

// Deliver implements Target. An event is accepted when the broker has confirmed it for all topics.
func (r *RabbitMQ) Deliver(ctx context.Context, events []registry.Event) (done, skipped int, err error) {
	if err := r.connect(ctx); err != nil {
		return 0, 0, err
	}
	defer r.closeAfter(ctx)()
	confirmations, err := r.publish(ctx, events)
	if refusesTransientQueues(err) && !r.config.RabbitQuorumQueue {
		r.config.RabbitQuorumQueue = true // the usual choice of the other services on such a broker
		r.Close()
		return r.Deliver(ctx, events)
	}
	for _, c := range confirmations {
		ok, werr := c.WaitContext(ctx)
		if werr != nil || !ok || len(r.returned) > 0 {
			err = errors.Join(errors.New("the broker did not accept an event"), werr)
			break
		}
		done++
	}
	var last amqp.Blocking
	for len(r.blocked) > 0 {
		last = <-r.blocked
	}
	if err != nil && last.Active {
		err = fmt.Errorf("the broker blocks all publishers: %.100q", last.Reason)
	}
	if err != nil && !errors.Is(err, errQueueRefused) {
		r.Close()
	}
	return done / len(r.config.Topics), 0, err
}

// refusesTransientQueues recognizes the default of RabbitMQ 4.3. The broker has no code for this reason.
func refusesTransientQueues(err error) bool {
	e, ok := errors.AsType[*amqp.Error](err)
	return ok && strings.Contains(e.Reason, "transient_nonexcl_queues")
}

// CheckConnection logs in to all brokers at the same time, and sends no event. The error names each one that fails.
func (r *RabbitMQ) CheckConnection(ctx context.Context) (all error) {
	_, errs := ask.All(r.brokers, ask.AtOnce, func(b broker) (any, error) {
		one := RabbitMQ{config: r.config, brokers: []broker{b}, vhost: r.vhost}
		defer one.Close()
		return nil, one.connect(ctx)
	})
	for _, err := range errs {
		if all != nil && err != nil {
			all = fmt.Errorf("%w; %w", all, err) // a finding has one line
		}
		all = cmp.Or(all, err)
	}
	return all
}

// closeAfter closes the connection when ctx ends before stop: the library's calls end only with the connection.
func (r *RabbitMQ) closeAfter(ctx context.Context) (stop func() bool) {
	conn := r.conn
	return context.AfterFunc(ctx, func() { _ = conn.CloseDeadline(time.Now()) })
}

// publish sends the events without waiting for the broker.
func (r *RabbitMQ) publish(ctx context.Context, events []registry.Event) (all []*amqp.DeferredConfirmation, err error) {
	n, refusal := r.bindQueues(events) // this comes first, because it may replace the channel
	for _, e := range events[:n] {
		body, err := encodeOslo(e, r.config.DefaultPublisherID)
		if err != nil {
			return all, err
		}
		for _, topic := range r.config.Topics {
			c, err := r.ch.PublishWithDeferredConfirmWithContext(ctx, r.config.ControlExchange, routingKey(topic, e), true, false, amqp.Publishing{
				ContentType: "application/json", ContentEncoding: "utf-8", DeliveryMode: amqp.Persistent, MessageId: e.ID, Timestamp: e.Time, Body: body,
			})
			if err != nil {
				return all, err
			}
			all = append(all, c)
		}
	}
	return all, refusal
}

var errQueueRefused = errors.New("the broker refuses the queue")

// bindQueues returns the number of events that can be sent, and the error of the next one.
func (r *RabbitMQ) bindQueues(events []registry.Event) (int, error) {
	for i, e := range events {
		for _, topic := range r.config.Topics {
			err := r.bindQueue(routingKey(topic, e))
			if err == nil {
				continue
			}
			if refusal, ok := errors.AsType[*amqp.Error](err); !ok || !refusal.Server || !refusal.Recover {
				return 0, err
			}
			if err := r.openChannel(); err != nil { // the refusal has closed only the channel
				return 0, err
			}
			return i, fmt.Errorf("%w %s: %w", errQueueRefused, routingKey(topic, e), err)
		}
	}
	return len(events), nil
}

func routingKey(topic string, e registry.Event) string {
	return topic + "." + strings.ToLower(e.Priority)
}

// connect connects to the next server, if there is no connection.
func (r *RabbitMQ) connect(ctx context.Context) (err error) {
	if r.conn != nil && !r.conn.IsClosed() && !r.ch.IsClosed() {
		return nil
	}
	r.Close()
	b := r.brokers[r.next%len(r.brokers)]
	r.next++ // after an error, the next attempt uses another server
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s: %w", b.address, err)
			r.Close()
		}
	}()
	scheme := "amqp"
	if r.config.TLS != nil {
		scheme = "amqps"
	}
	r.conn, err = amqp.DialConfig(scheme+"://"+b.address, amqp.Config{
		SASL: []amqp.Authentication{&amqp.PlainAuth{Username: b.user, Password: b.password}}, Vhost: r.vhost,
		TLSClientConfig: r.config.TLS.Clone(), // the library writes the name of the broker into it
		Heartbeat:       30 * time.Second, Properties: amqp.Table{"connection_name": "glimpse " + r.config.DefaultPublisherID},
		Dial: func(network, address string) (net.Conn, error) {
			conn, err := dial.Dialer{Timeout: connectTimeout}.DialContext(ctx, network, address)
			if err == nil { // the library removes this deadline after the handshake
				err = conn.SetDeadline(time.Now().Add(connectTimeout))
			}
			return conn, err
		},
	})
	if err != nil {
		r.conn = nil
		return err
	}
	r.bound, r.blocked = map[string]bool{}, r.conn.NotifyBlocked(make(chan amqp.Blocking, batchSize))
	defer r.closeAfter(ctx)()
	return r.openChannel()
}

func (r *RabbitMQ) openChannel() (err error) {
	if r.ch, err = r.conn.Channel(); err != nil {
		return err
	}
	r.returned = r.ch.NotifyReturn(make(chan amqp.Return, batchSize*len(r.config.Topics)))
	return r.ch.Confirm(false)
}

// bindQueue creates the exchange and the queue for a routing key, as oslo.messaging does: events wait for later
// consumers. It uses existing ones with any options.
func (r *RabbitMQ) bindQueue(key string) error {
	if r.bound[key] {
		return nil
	}
	args, durable := r.config.queueArguments(), r.config.AMQPDurableQueues || r.config.RabbitQuorumQueue
	// The queue comes first, because its refusal changes the options of the exchange too.
	err := r.declare(func(passive bool) (err error) {
		if passive {
			_, err = r.ch.QueueDeclarePassive(key, durable, false, false, false, args)
		} else {
			autoDelete := r.config.AMQPAutoDelete && !r.config.RabbitQuorumQueue // RabbitMQ refuses both together
			_, err = r.ch.QueueDeclare(key, durable, autoDelete, false, false, args)
		}
		return err
	})
	if err != nil {
		return err
	}
	err = r.declare(func(passive bool) error {
		name := r.config.ControlExchange
		if passive {
			return r.ch.ExchangeDeclarePassive(name, "topic", durable, false, false, false, nil)
		}
		return r.ch.ExchangeDeclare(name, "topic", durable, r.config.AMQPAutoDelete, false, false, nil)
	})
	if err == nil {
		err = r.ch.QueueBind(key, key, r.config.ControlExchange, false, nil)
	}
	r.bound[key] = err == nil
	return err
}

// declare calls fn until the object exists. Without it, the broker closes the channel, and declare opens a new one.
func (r *RabbitMQ) declare(fn func(passive bool) error) error {
	err := fn(true)
	if missing, ok := errors.AsType[*amqp.Error](err); !ok || missing.Code != amqp.NotFound {
		return err
	}
	if err := r.openChannel(); err != nil {
		return err
	}
	return fn(false)
}

// osloTime is the format of timestamps in messages of oslo.messaging.
const osloTime = "2006-01-02 15:04:05.000000"

// encodeOslo returns the message of oslo.messaging, whose consumers ignore a second one with the same _unique_id.
func encodeOslo(e registry.Event, publisher string) ([]byte, error) {
	inner, err := json.Marshal(object{
		"message_id": e.ID, "publisher_id": publisher, "event_type": e.Type, "priority": e.Priority,
		"payload": json.RawMessage(e.Payload), "timestamp": e.Time.UTC().Format(osloTime), "_unique_id": strings.ReplaceAll(e.ID, "-", ""),
	})
	if err != nil {
		return nil, err
	}
	return json.Marshal(object{"oslo.version": "2.0", "oslo.message": string(inner)})
}

// errTransportURL does not contain the URL, because it holds a password.
var errTransportURL = errors.New("not a URL such as rabbit://user:password@host:5672/. Write / ? # , and @ in a password as %2F %3F %23 %2C and %40")

// broker is one server of a RabbitMQ cluster.
type broker struct {
	address        string // host:port
	user, password string
}

// parseTransportURL parses the transport_url of oslo.messaging. It may name several servers:
// rabbit://user:password@host1:5672,user:password@host2:5672/vhost. Only the characters @ , / ? and # of a password must
// be escaped, for example as %40.
func parseTransportURL(secret secret.Text, tls bool) (all []broker, vhost string, err error) {
	scheme, rest, ok := strings.Cut(secret.Reveal(), "://")
	if !ok || scheme != "rabbit" && scheme != "kombu" {
		return nil, "", errTransportURL
	}
	servers, path := rest, ""
	if i := strings.IndexAny(rest, "/?#"); i >= 0 {
		servers, path = rest[:i], rest[i:]
	}
	path, _, _ = strings.Cut(path, "#")
	path, query, _ := strings.Cut(path, "?")
	port := "5672"
	if tls {
		port = "5671"
	}
	for server := range strings.SplitSeq(servers, ",") {
		if server == "" {
			continue
		}
		b, ok := parseBroker(server, port)
		if !ok {
			return nil, "", errTransportURL
		}
		all = append(all, b)
	}
	switch {
	case len(all) == 0:
		return nil, "", errTransportURL
	case query != "":
		return nil, "", errors.New("parameters after ? are not supported; use the keys of the section notifications")
	}
	return all, cmp.Or(image.Unescape(strings.TrimPrefix(path, "/")), "/"), nil
}

// parseBroker parses a server of the form user:password@host:port.
func parseBroker(server, port string) (broker, bool) {
	b := broker{user: "guest", password: "guest"}
	host := server
	if login, address, ok := strings.CutLast(server, "@"); ok {
		user, password, _ := strings.Cut(login, ":")
		b.user, b.password, host = image.Unescape(user), image.Unescape(password), address
	}
	if strings.HasPrefix(host, "[") || strings.Count(host, ":") == 1 {
		name, number, err := net.SplitHostPort(host)
		if err == nil {
			host, port = name, cmp.Or(number, port)
		}
	}
	host = strings.Trim(host, "[]")
	_, err := strconv.ParseUint(port, 10, 16)
	b.address = net.JoinHostPort(host, port)
	return b, err == nil && host != "" && !strings.ContainsAny(host, " []")
}

// CheckTransportURL returns an error if the URL is invalid. The error contains no password.
func CheckTransportURL(secret secret.Text) error {
	_, _, err := parseTransportURL(secret, false)
	return err
}
