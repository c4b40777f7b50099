//go:build servers

package membership

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// inMachine runs fn in a network namespace with these interfaces, which have the form name=address.
func inMachine(t *testing.T, interfaces string, fn func()) {
	t.Helper()
	testenv.Need(t, "ip")
	ns, err := testenv.NewNamespace()
	if err != nil {
		t.Skipf("this host permits no network namespace: %v", err)
	}
	defer ns.Close()
	testkit.Must(t, ns.Do(func() error {
		for in := range strings.FieldsSeq(interfaces) {
			name, address, _ := strings.Cut(in, "=")
			testenv.Run(t, nil, "ip", "link", "add", name, "up", "type", "bridge")
			add := []string{"address", "add", address, "dev", name}
			if strings.Contains(address, ":") {
				add = append(add, "nodad") // otherwise the address is not usable at once
			}
			testenv.Run(t, nil, "ip", add...)
		}
		fn()
		return nil
	}))
}

func TestNodeAnnouncesAddressThatReachesOthers(t *testing.T) {
	const docker = "eth0=10.0.0.1/24 docker0=172.17.0.1/16"
	const two = "eth0=10.0.0.1/24 br-mgmt=192.168.0.1/16"
	for name, c := range map[string]struct {
		interfaces, bind, join, database, want string
		warns                                  bool
	}{
		"beside Docker":            {interfaces: docker, join: "10.0.0.2:7946", want: "10.0.0.1"},
		"the first node":           {interfaces: docker, want: "10.0.0.1"},
		"others announce Docker's": {interfaces: docker, database: "172.17.0.1:7946", want: "10.0.0.1"},
		"a public address":         {interfaces: "eth0=11.0.0.1/24 br-0123456789ab=172.18.0.1/16", want: "11.0.0.1"},
		"the first network":        {interfaces: two, join: "10.0.0.2:7946", want: "10.0.0.1"},
		"the second network":       {interfaces: two, join: "dns:192.168.0.2:7946", want: "192.168.0.1"},
		"nodes in the database":    {interfaces: two, database: "10.0.0.2:7946", want: "10.0.0.1"},
		"only itself":              {interfaces: two, join: "10.0.0.1:7946", want: "10.0.0.1"},
		"no hint":                  {interfaces: two, want: "192.168.0.1", warns: true},
		"no route":                 {interfaces: two, join: "10.9.9.9:7946", want: "192.168.0.1", warns: true},
		"only a bridge":            {interfaces: "docker0=172.17.0.1/16", want: "172.17.0.1", warns: true},
		"only IPv6":                {interfaces: "eth0=fd00::1/64 docker0=172.17.0.1/16", want: "fd00::1"},
		"others on IPv6":           {interfaces: docker + " eth1=fd00::1/64", join: "[fd00::2]:7946", want: "fd00::1"},
		"all IPv6 addresses":       {interfaces: docker + " eth1=fd00::1/64", bind: "[::]:7946", want: "fd00::1"},
	} {
		t.Run(name, func(t *testing.T) {
			var log testkit.Log
			cfg := Config{Bind: "0.0.0.0:7946", Join: strings.Fields(c.join), Log: slog.New(slog.NewTextHandler(&log, nil))}
			cfg.ListAddresses = func(context.Context) ([]string, error) { return strings.Fields(c.database), nil }
			if c.bind != "" {
				cfg.Bind = c.bind
			}
			inMachine(t, c.interfaces, func() {
				if got, err := ChooseAddress(t.Context(), cfg); err != nil || got.String() != c.want {
					t.Errorf("got %v, %v, want %s", got, err, c.want)
				}
			})
			if warns := strings.Contains(log.String(), "cluster.advertise.gossip"); warns != c.warns {
				t.Errorf("the log is %q", log.String())
			}
		})
	}
}

func TestGossipUsesTheChosenAddress(t *testing.T) {
	c := testConfig()
	c.Bind = "0.0.0.0:7946"
	inMachine(t, "", func() {
		if _, err := New(c); err == nil || !strings.Contains(err.Error(), "cluster.advertise.gossip") {
			t.Errorf("without an address: %v", err)
		}
	})
	inMachine(t, "eth0=10.0.0.1/24 docker0=172.17.0.1/16", func() {
		if got := startNode(t, c).Address(); got != "10.0.0.1:7946" {
			t.Error(got)
		}
	})
}
