package node

import (
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
)

// A delegate with other settings would lose events, or write locations that its caller can't read.
func TestDelegateNeedsSameSettingsOfTransactions(t *testing.T) {
	digest := func(sets ...string) string {
		c, err := config.Load("", nil, sets)
		testkit.Must(t, err)
		d, err := transactionSettings(c, []byte("secret"))
		testkit.Must(t, err)
		return d
	}
	for _, c := range []struct {
		key, one, other string
		isSame          bool
	}{
		{"api.metadata_encryption_key", "0123456789abcdef", "fedcba9876543210", false},
		{"notifications.webhook_url", "", "http://127.0.0.1:1", false},
		{"notifications.webhook_url", "http://127.0.0.1:2", "http://127.0.0.1:1", true},
		{"notifications.disabled_notifications", "[image.send]", "[task]", false},
		{"notifications.disabled_notifications", "[image.send, task]", "[task, image.send]", true},
		{"cache.warm", "[{tag: a}]", "[{tag: b}]", false},
		{"cache.warm", "[{tag: a, zones: [east]}]", "[{tag: a, zones: [west]}]", false},
		{"node.zone", "east", "west", true},
	} {
		if isSame := digest(c.key+"="+c.one) == digest(c.key+"="+c.other); isSame != c.isSame {
			t.Errorf("%s: %s and %s count as equal: %t", c.key, c.one, c.other, isSame)
		}
	}
}
