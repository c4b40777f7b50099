//go:build servers

package usercommands

import (
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// changeNodes types the blocks of docs/changing-nodes.md in the cloud of docs/new-cloud.md.
func changeNodes(t *testing.T, d *testenv.EmptyCloud, try func(commands string) (string, error)) {
	blocks, n1, n2, n3 := testenv.DocBlocks(t, "console"), d.Nodes[0], d.Nodes[1], d.Nodes[2]
	run := func(commands string) string {
		t.Helper()
		out, err := try(commands)
		if err != nil || commands == "" || complaints.MatchString(out) {
			t.Fatalf("%s\nends with %v:\n%s", commands, err, out)
		}
		return out
	}
	awaitNodes := func(count int) (status string) {
		t.Helper()
		testkit.Eventually(t, func() (bool, string) {
			var err error
			status, err = n1.TryShell("glimpse cluster status --check")
			return err == nil && strings.Count(status, " ready ") == count &&
				strings.Count(status, ":9293") == count, status
		})
		return status
	}
	const download = "openstack image save --file again.raw first; cmp again.raw first.raw"

	if status := awaitNodes(3); !strings.Contains(status, " 10.0.0.12:9443") || strings.Contains(status, "127.0.0.1") {
		t.Errorf("the status lacks the addresses for clients:\n%s", status)
	}
	n1.Shell(t, `glimpse cluster status --json | grep '"api": *"127.0.0.1:9292"'`)

	const state = "cat /run/glimpse.pid; find /etc/glimpse /var/lib/glimpse/node* -type f | sort | xargs sha256sum"
	before := n1.Shell(t, state)
	run("cp cluster.yaml good.yaml")
	for mistake, want := range map[string]string{
		"sed -i s/DB_PASSWORD/wrong/ cluster.yaml; " + blocks["newupdate"]:      "registry.url",
		"sed -i s/SERVICE_PASSWORD/wrong/ cluster.yaml; " + blocks["newupdate"]: "auth.keystone",
		"sed -i 's/secret_key: /&x/' cluster.yaml; " + blocks["newupdate"]:      "stores.main",
		"bash add-node.sh n2 10.0.0.11 rack-2":                                  "node.name",
		"bash -c \"$(sed s/cloud-ca-key/lost/ add-node.sh)\" - n1 10.0.0.11 x":  "--tls",
	} {
		if out, err := try(mistake); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s\nends with %v, and must name %s:\n%s", mistake, err, want, out)
		}
		run("cp good.yaml cluster.yaml")
	}
	if n1.Shell(t, state) != before {
		t.Error("a mistake has changed or restarted the node")
	}

	const idFile, certFile = "/var/lib/glimpse/node-id", "/var/lib/glimpse/node.pem"
	served := func(address string) string {
		return run("openssl s_client -connect " + address + " </dev/null 2>/dev/null | openssl x509 -noout -serial")
	}
	id, cert := n2.ReadFile(idFile), n2.ReadFile(certFile)
	https, public := served("10.0.0.12:9443"), served("10.0.0.2:9292")
	run("printf '  user_storage_quota: 1MiB\\nlimits: {shutdown_delay: 0s}\\n' >>cluster.yaml\n" + blocks["newupdate"])
	run(blocks["newrenewal"])
	if n2.ReadFile(idFile) != id || n2.ReadFile(certFile) == cert || served("10.0.0.12:9443") == https ||
		served("10.0.0.2:9292") == public {
		t.Error("the node has a new id, or a certificate is not renewed")
	}
	awaitNodes(3)
	if out, err := try("openstack image create --disk-format raw --file first.raw second"); err == nil ||
		!strings.Contains(out, "413") {
		t.Errorf("the new quota has no effect: %s", out)
	}
	run(download)
	testkit.Eventually(t, func() (bool, string) {
		sent := n2.Shell(t,
			"curl --silent 127.0.0.1:9294/metrics | grep ^glimpse_sent_bytes_total | grep -v ' 0$' || true")
		return sent != "" && !strings.Contains(sent, "origin") && !strings.Contains(sent, "peer"),
			"not from the cache: " + sent
	})

	run(blocks["newretire"])
	awaitNodes(2)
	n3.Shell(t, `test ! -e /etc/glimpse; test ! -e /var/lib/glimpse/gossip.keys; test ! -e /var/lib/glimpse/cache
		! grep -rlE 'PRIVATE KEY|_PASSWORD' /var/lib/glimpse`)
	if strings.Contains(d.Balancer.ReadFile("/etc/haproxy/haproxy.cfg"), "10.0.0.13") {
		t.Error("the load balancer still has the node")
	}
	run(download)

	run("bash add-node.sh n3 10.0.0.13 rack-3 --set log.level=warn")
	n3.Shell(t, "grep 'level: warn' /etc/glimpse/glimpse.yaml")
	awaitNodes(3)
}
