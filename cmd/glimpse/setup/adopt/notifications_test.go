package adopt

import "testing"

func TestOnlyValidFalseEndsTLSToRabbitMQ(t *testing.T) {
	for value, want := range map[string]string{"true": "true", "ture": "true", "false": "false"} {
		r, _ := convert(t, login+"[oslo_messaging_notifications]\ndriver = messagingv2\ntransport_url = rabbit://u:p@127.0.0.1/\n"+
			"[oslo_messaging_rabbit]\nssl = "+value)
		if got := r.value("notifications.ssl"); got != want {
			t.Errorf("ssl = %s: %q", value, got)
		}
	}
}

const sending = "[oslo_messaging_notifications]\ndriver = messagingv2\ntransport_url = rabbit://u:p@127.0.0.1/"

func TestOptionsOfQueuesBecomeKeys(t *testing.T) {
	const quorum = "\n[oslo_messaging_rabbit]\nrabbit_quorum_queue = true\n"
	for _, c := range []struct{ text, key, want string }{
		{quorum + "rabbit_quorum_delivery_limit = 5", "rabbit_quorum_delivery_limit", "5"},
		{quorum + "rabbit_quorum_delivery_limit = 0", "rabbit_quorum_delivery_limit", ""},
		{quorum + "rabbit_quorum_max_memory_length = 6", "rabbit_quorum_max_memory_length", "6"},
		{quorum + "rabbit_quroum_max_memory_bytes = 7", "rabbit_quorum_max_memory_bytes", "7"},
		{"?rabbit_quroum_max_memory_bytes=8" + quorum + "rabbit_quorum_max_memory_bytes = 7", "rabbit_quorum_max_memory_bytes", "8"},
		{"\n[DEFAULT]\namqp_auto_delete = true", "amqp_auto_delete", "true"},
		{"\ntopics =", "transport_url", ""},
	} {
		r, _ := convert(t, login+sending+c.text)
		if got := r.value("notifications." + c.key); got != c.want {
			t.Errorf("%q: %s is %q", c.text, c.key, got)
		}
	}
}

func TestBrokersWithTLSKeepThePortOfGlance(t *testing.T) {
	for _, c := range []struct{ url, ssl, want string }{
		{"u:p@a,u:p@b:5671,u:p@[::1],c:/v", "true", "u:p@a:5672,u:p@b:5671,u:p@[::1]:5672,c:5672/v"},
		{"u:p@[::1]:1,a?ssl=1", "false", "u:p@[::1]:1,a:5672"},
		{"u:p@a/", "false", "u:p@a/"},
	} {
		r, _ := convert(t, login+"[oslo_messaging_notifications]\ndriver = messagingv2\ntransport_url = rabbit://"+
			c.url+"\n[oslo_messaging_rabbit]\nssl = "+c.ssl)
		if got := r.value("notifications.transport_url"); got != "rabbit://"+c.want {
			t.Errorf("%s: %s", c.url, got)
		}
	}
}
