//go:build long

package packages

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// The real Ansible runs the files for Kolla-Ansible and OpenStack-Ansible. The node on the second host stays unready.
func TestRollingRestartStopsAtUnreadyNode(t *testing.T) {
	ansible, dir := testenv.CachedFile(t, "ansible"), t.TempDir()
	restarted := filepath.Join(dir, "restarted")
	nodes := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if hosts, _ := os.ReadFile(restarted); strings.HasSuffix(string(hosts), "b\n") {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer nodes.Close()
	write := func(name, text string) string {
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700))
		return filepath.Join(dir, name)
	}
	copyWith := func(file, old, replacement string) string {
		text, err := os.ReadFile(file)
		testkit.Must(t, err)
		if !strings.Contains(string(text), old) {
			t.Fatalf("%s lacks %q, so the test would use this machine's services", file, old)
		}
		return write(filepath.Base(file), strings.ReplaceAll(string(text), old, replacement))
	}
	inventory := write("hosts.ini", fmt.Sprintf(`[glance-api]
a
b
c
[glance_api:children]
glance-api
[all:vars]
ansible_connection=local
ansible_become=false
ansible_python_interpreter=%s/bin/python
glimpse_ready_url=%s
glimpse_ready_tries=1
glimpse_balancer_seconds=1
`, ansible, nodes.URL))
	testkit.Must(t, os.Chmod(inventory, 0o600)) // Ansible would run an executable inventory
	write("kolla-ansible", "#!/bin/sh\necho $7 >>"+restarted)
	script := copyWith("kolla/reconfigure", "/etc/systemd/system/kolla-glance_api-container.service", inventory)
	playbook := copyWith("openstack-ansible/restart.yml",
		"systemd: {name: glance-api, state: restarted, daemon_reload: true}",
		"shell: echo {{ inventory_hostname }} >>"+restarted)
	env := []string{
		"PATH=" + dir + ":" + ansible + "/bin:/usr/bin:/bin", "HOME=" + dir, "LC_ALL=C.UTF-8", "ANSIBLE_PIPELINING=true",
		"GLIMPSE_READY_URL=" + nodes.URL, "GLIMPSE_READY_SECONDS=1",
	}
	commands := [][]string{{script, inventory}, {ansible + "/bin/ansible-playbook", "-i", inventory, playbook}}
	for _, command := range commands {
		write("restarted", "")
		out, err := testenv.TryRun(t, env, command[0], command[1:]...)
		if hosts, _ := os.ReadFile(restarted); err == nil || string(hosts) != "a\nb\n" {
			t.Errorf("%s has restarted %q: %v\n%s", command[0], hosts, err, out)
		}
	}
}
