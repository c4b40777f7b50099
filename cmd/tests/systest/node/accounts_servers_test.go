//go:build servers

package node

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

const accountRefusal = "not the user guest. Use sudo, or add the user to the group glimpse"

// accountsHost runs the node of the packages. The user operator1 is a supplementary member of its group, and guest is
// not.
type accountsHost struct {
	*testenv.Host
	t *testing.T
}

func newAccountsHost(t *testing.T) accountsHost {
	h := accountsHost{testenv.NewHost(t), t}
	config, err := os.ReadFile("../../../packages/glimpse.yaml")
	testkit.Must(t, err)
	h.WriteFile("/etc/glimpse/glimpse.yaml", string(config), 0o644)
	h.startNode("useradd --no-log-init guest; useradd --no-log-init --groups glimpse operator1; systemctl start glimpse")
	return h
}

// startNode runs commands that start a node, which then takes part in a mutation test.
func (h accountsHost) startNode(commands string) {
	h.t.Helper()
	h.Shell(h.t, commands, "MUTATION="+os.Getenv("MUTATION"))
}

func asAccount(user string) string {
	return "setpriv --reuid " + user + " --regid " + user + " --init-groups "
}

// want runs a command as a user, and checks its success and a part of its output.
func (h accountsHost) want(user, command string, succeeds bool, text string) {
	h.t.Helper()
	out, err := h.TryShell("cd /; " + asAccount(user) + command)
	if (err == nil) != succeeds || !strings.Contains(out, text) {
		h.t.Errorf("%s, as %s: %v\n%s", command, user, err, out)
	}
}

const curlOrFail = "curl --silent --show-error --fail-with-body "

func TestOperatorAPIServesOnlyOperators(t *testing.T) {
	t.Parallel()
	h := newAccountsHost(t)
	for _, command := range []string{
		"glimpse transfers", "glimpse service pause reaper", "glimpse top --once", "glimpse doctor",
		"glimpse service list --at localhost:9294", curlOrFail + "127.0.0.1:9294/",
		curlOrFail + "127.0.0.1:9294/status.json", curlOrFail + "127.0.0.1:9294/debug/pprof/heap",
	} {
		h.want("guest", command, false, accountRefusal)
	}
	if out := h.Shell(t, "glimpse service list"); strings.Contains(out, "paused") {
		t.Error(out)
	}
	for _, path := range []string{"metrics", "livez", "healthz", "readyz"} {
		h.want("guest", curlOrFail+"127.0.0.1:9294/"+path, true, "")
	}
	for _, user := range []string{"root", "glimpse", "operator1"} {
		h.want(user, "glimpse service list", true, "reaper")
		h.want(user, curlOrFail+"127.0.0.1:9294/status.json", true, "works")
	}
	h.Shell(t, "usermod --append --groups glimpse guest")
	h.want("guest", "glimpse service list", true, "reaper")

	// The node works as the owner of its folder, also if root starts it.
	h.startNode(`gpasswd --delete guest glimpse; systemctl stop glimpse
		setsid glimpse serve --set listen.ops=[::1]:9294 </dev/null >/run/node.log 2>&1 &`)
	testkit.Eventually(t, func() (bool, string) {
		out, err := h.TryShell("cat /run/node.log; " + curlOrFail + "[::1]:9294/readyz")
		return err == nil, out
	})
	for _, user := range []string{"root", "glimpse", "operator1"} {
		h.want(user, "glimpse service list --at [::1]:9294", true, "reaper")
	}
	h.want("guest", "glimpse service list --at [::1]:9294", false, accountRefusal)
}

func TestPackagedConfigurationServesOnlyOperators(t *testing.T) {
	t.Parallel()
	h := newAccountsHost(t)
	const list = curlOrFail + "127.0.0.1:9292/v2/images"
	h.want("operator1", "glimpse push /etc/hostname --name first", true, "")
	for _, user := range []string{"root", "glimpse", "operator1"} {
		h.want(user, list, true, "first")
	}
	for _, command := range []string{
		list, list + " --json {}", "glimpse image list", "glimpse image list --endpoint http://127.0.0.1:9292",
	} {
		h.want("guest", command, false, accountRefusal)
	}
	for _, path := range []string{"healthcheck", "livez", "versions"} {
		h.want("guest", curlOrFail+"127.0.0.1:9292/"+path, true, "")
	}
	h.startNode("sed -i 's/mode: local/mode: none/' /etc/glimpse/glimpse.yaml; systemctl restart glimpse")
	h.want("guest", list, true, "first")
}

// The nodes stand in front of the node of the packages, so they need no database server.
func TestOtherAccountsCannotUseClusterWithoutKeys(t *testing.T) {
	t.Parallel()
	h := newAccountsHost(t)
	start := func(user string, n int) {
		h.startNode(fmt.Sprintf(`cd /; install -d -o %[1]s /run/n%[2]d
			setsid %[3]s glimpse serve --set data_dir=/run/n%[2]d --set node.name=n%[2]d \
				--set registry.url=http://127.0.0.1:9292 --set cache.disk.size=0 \
				--set cluster.label=test --set cluster.join=[127.0.0.1:7001] --set listen.api=127.0.0.1:800%[2]d \
				--set listen.ops=127.0.0.1:810%[2]d --set listen.peer=127.0.0.1:820%[2]d --set listen.gossip=127.0.0.1:700%[2]d \
				</dev/null >/run/n%[2]d.log 2>&1 &`, user, n, asAccount(user)))
	}
	start("glimpse", 1)
	start("glimpse", 2)
	start("guest", 3)
	const status = "glimpse cluster status --at 127.0.0.1:8101"
	testkit.Eventually(t, func() (bool, string) {
		out, _ := h.TryShell(status + "; cat /run/n?.log")
		ready := strings.Count(out, "  ready")
		return ready == 3 || ready == 2 && strings.Contains(out, accountRefusal), out
	})
	if out := h.Shell(t, status); strings.Contains(out, "n3") {
		t.Errorf("the node of another account has joined:\n%s", out)
	}
	const request = "curl --silent --show-error 127.0.0.1:8201/"
	h.want("glimpse", request, true, "peer protocol")
	h.want("guest", request, false, "")

	// The Image service behind a node decides about its callers.
	h.want("guest", curlOrFail+"127.0.0.1:8001/v2/images", true, "images")
}
