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
