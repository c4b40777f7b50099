package config

import "testing"

func TestAnnouncedIPv6AddressNeedsNoBrackets(t *testing.T) {
	for text, want := range map[string]string{
		"fd00::1:7946": "[fd00::1]:7946", "[fd00::1]:7946": "[fd00::1]:7946", "10.0.0.1:7946": "10.0.0.1:7946",
		"fd00:1:2:3:4:5:6:7:7946": "[fd00:1:2:3:4:5:6:7]:7946", "fd00::1": "", "fd00::1:abcd": "",
	} {
		c, err := Load("", []string{"GLIMPSE_CLUSTER_ADVERTISE_GOSSIP=" + text}, nil)
		if got := c.Cluster.Advertise.Gossip; got != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q, %v, want %q", text, got, err, want)
		}
	}
}
