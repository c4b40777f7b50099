package adopt

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"glimpse/registry/base/osloconfig"
)

const (
	messaging = "oslo_messaging_notifications"
	rabbit    = "oslo_messaging_rabbit"
)

// convertNotifications converts the connection to RabbitMQ if Glance sends notifications.
func (c *converter) convertNotifications() {
	former := func(option string) osloconfig.Name { return osloconfig.Name{Section: "DEFAULT", Option: option} }
	drivers := c.GetAll(messaging, "driver", former("notification_driver"))
	sends := slices.ContainsFunc(drivers, func(v osloconfig.Value) bool { return strings.HasPrefix(v.Text, "messaging") })
	transport, ok := c.get(messaging, "transport_url", former("notification_transport_url"))
	rpc, hasRPC := c.get("DEFAULT", "transport_url")
	for _, v := range drivers {
		if !slices.Contains([]string{"", "noop", "messaging", "messagingv2"}, v.Text) {
			c.Report.add(Action, v.Name, "Glimpse sends notifications only to RabbitMQ and to a webhook: see docs/notifications.md")
		}
	}
	topics, hasTopics := c.get(messaging, "topics", parseNames("rpc_notifier2/topics DEFAULT/notification_topics")...)
	reason := "Glance sends no notifications, because driver selects none"
	if sends && hasTopics && len(topics.List()) == 0 {
		sends, reason = false, "Glance sends no notifications, because topics is empty"
	}
	if !sends {
		if len(drivers) > 0 {
			c.Report.add(NoEffect, drivers[0].Name, "Glimpse sends notifications if notifications.transport_url is set")
		}
		if ok {
			c.Report.add(NoEffect, transport.Name, reason)
		}
		if hasRPC {
			c.Report.add(NoEffect, rpc.Name, reason)
		}
		if hasTopics {
			c.Report.add(NoEffect, topics.Name, reason)
		}
		return
	}
	if !ok {
		transport, ok = rpc, hasRPC
	} else if hasRPC {
		c.Report.add(NoEffect, rpc.Name, "Glimpse needs no RPC")
	}
	scheme, _, _ := strings.Cut(transport.Text, "://")
	switch {
	case !ok || transport.Text == "rabbit://":
		c.Report.add(Action, osloconfig.Name{Section: messaging, Option: "transport_url"}, "it has no value: set notifications.transport_url")
		return
	case scheme != "rabbit" && scheme != "kombu":
		c.Report.add(Action, transport.Name, "Glimpse sends notifications only to RabbitMQ and to a webhook: see docs/notifications.md")
		return
	}
	for _, v := range drivers {
		c.Report.add(NoEffect, v.Name, "Glimpse sends notifications if notifications.transport_url is set")
	}
	address, query, _ := strings.Cut(transport.Text, "?")
	if usesTLS := c.convertRabbit(transport, query); usesTLS {
		address = addRabbitPorts(address)
	}
	c.set("notifications.transport_url", address, transport)
	if hasTopics {
		c.set("notifications.topics", topics.List(), topics)
	}
	c.reportDifferences(rabbitDifferences)
}

// addRabbitPorts gives each broker without a port that of oslo.messaging. With TLS, a node would choose 5671.
func addRabbitPorts(address string) string {
	scheme, rest, _ := strings.Cut(address, "://")
	end := strings.IndexAny(rest+"/", "/#")
	servers := strings.Split(rest[:end], ",")
	for i, server := range servers {
		host := server[strings.LastIndexByte(server, '@')+1:]
		host = strings.TrimSuffix(host, ":")
		if host != "" && (!strings.Contains(host, ":") || strings.HasSuffix(host, "]")) {
			servers[i] = strings.TrimSuffix(server, ":") + ":5672"
		}
	}
	return scheme + "://" + strings.Join(servers, ",") + rest[end:]
}

// rabbitOptions contains the options for RabbitMQ that Glimpse has, with their former names.
var rabbitOptions = []struct{ option, former string }{
	{"amqp_durable_queues", ""},
	{"rabbit_quorum_queue", ""},
	{"rabbit_quorum_delivery_limit", ""},
	{"rabbit_quorum_max_memory_length", "rabbit_quroum_max_memory_length"},
	{"rabbit_quorum_max_memory_bytes", "rabbit_quroum_max_memory_bytes"},
	{"amqp_auto_delete", "amqp_auto_delete"},
	{"ssl", "rabbit_use_ssl"},
	{"ssl_ca_file", "kombu_ssl_ca_certs"},
	{"ssl_cert_file", "kombu_ssl_certfile"},
	{"ssl_key_file", "kombu_ssl_keyfile"},
}

// convertRabbit converts the options of the connection. Those in the query of the URL win.
func (c *converter) convertRabbit(transport osloconfig.Value, query string) (usesTLS bool) {
	parameters, err := url.ParseQuery(query)
	if err != nil {
		c.Report.add(Action, transport.Name, "the part after ? is invalid: check the section notifications")
	}
	values := map[string]osloconfig.Value{}
	for _, o := range rabbitOptions {
		v, ok := c.get(rabbit, o.option, osloconfig.Name{Section: rabbit, Option: o.former})
		if o.former == o.option && !ok { // only the section has changed
			v, ok = c.get("DEFAULT", o.former)
		}
		if text := cmp.Or(parameters.Get(o.option), parameters.Get(o.former)); text != "" {
			v, ok = transport, true
			v.Text = text
		}
		if ok {
			values[o.option] = v
		}
		parameters.Del(o.option)
		parameters.Del(o.former)
	}
	usesTLS, err = values["ssl"].Bool()
	if v, given := values["ssl"]; given && err != nil { // only a valid "false" sends the password without TLS
		usesTLS = true
		c.set("notifications.ssl", true, v)
	}
	if _, hasCA := values["ssl_ca_file"]; usesTLS && !hasCA {
		c.Report.add(Check, values["ssl"].Name, "without ssl_ca_file, Glance accepts any certificate of RabbitMQ. "+
			"Glimpse needs one that this machine trusts, or notifications.ssl_ca_file")
	}
	for _, o := range rabbitOptions {
		v, ok := values[o.option]
		if !ok {
			continue
		}
		isFile := strings.HasSuffix(o.option, "_file")
		isLimit := strings.HasPrefix(o.option, "rabbit_quorum_") && o.option != "rabbit_quorum_queue"
		switch is, err := v.Bool(); {
		case isLimit && v.Text == "0":
			c.Report.add(NoEffect, v.Name, ownMessaging)
		case isLimit:
			c.copy("notifications."+o.option, v, toCount)
		case isFile && !usesTLS:
			c.Report.add(NoEffect, v.Name, "the connection to RabbitMQ has no TLS")
		case isFile:
			c.setPath("notifications."+o.option, v, false)
		case err != nil:
			c.Report.add(Action, v.Name, "the value is neither true nor false: set notifications."+o.option)
		default:
			c.set("notifications."+o.option, is, v)
		}
	}
	parameters.Del("ssl_version")
	if len(parameters) > 0 {
		c.Report.add(Check, transport.Name, "the URL has parameters that Glimpse does not support, so notifications.transport_url lacks them")
	}
	return usesTLS
}
