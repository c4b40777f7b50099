package node

import (
	"os"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
)

func TestStatusNamesAddressForUsers(t *testing.T) {
	host, err := os.Hostname()
	testkit.Must(t, err)
	for want, change := range map[string]func(*config.Config){
		"http://127.0.0.1:9292":    func(*config.Config) {},
		"http://" + host + ":9292": func(c *config.Config) { c.Listen.API = "0.0.0.0:9292" },
		"https://192.0.2.1:443":    func(c *config.Config) { c.Listen.TLS.Address = "192.0.2.1:443" },
		"https://example.org/v":    func(c *config.Config) { c.API.PublicEndpoint = "https://a:b@example.org/v" },
	} {
		var n Node
		n.config.Listen.API = "127.0.0.1:9292"
		if change(&n.config); n.apiURL() != want {
			t.Errorf("%s, want %s", n.apiURL(), want)
		}
	}
}

func TestStatusFollowsSingleNodeFromFirstStepsToStop(t *testing.T) {
	n := startNode(t, discardLog(), "limits.shutdown_delay=1h")
	n.waitFor("ops/status.json", 200, `"first_commands":["glimpse image list --endpoint http://127.0.0.1:`)
	id := n.upload("data")
	n.waitFor("ops/status.json", 200, `"outcome":"complete","status":204,"image":"`+id)
	if _, text := n.get("ops/status.json"); strings.Contains(text, "first_commands") {
		t.Error(text)
	}
	n.drain()
	n.waitFor("ops/status.json", 200, "it is stopping, and no other node serves")
	n.waitFor("ops/metrics", 200, "\nglimpse_status_level 2")
}
