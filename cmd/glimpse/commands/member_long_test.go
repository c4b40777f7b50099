//go:build long

package commands

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestMembersUseImageCommandsWithKeystone(t *testing.T) {
	k := testenv.Keystone(t)
	s := startTestNode(t, "auth.mode=keystone", "auth.keystone.auth_url="+k.URL, "auth.keystone.password=glancepw")
	k.SetImageEndpoint(t, s.url)
	login := func(user, password, project string) {
		for _, variable := range k.Env(user, password, project) {
			name, value, _ := strings.Cut(variable, "=")
			t.Setenv(name, value)
		}
	}
	const daily = "--name debian --if-changed --hide-others"

	login("alt", "altpw", "alt")
	offered := s.push(daily+" --visibility community", 10)

	login("demo", "demopw", "demo")
	s.user("image show debian", 3, "other projects offer", offered)
	s.user("image delete "+offered, 4)
	old, current := s.push(daily, 10), s.push(daily, 20)
	if old == offered || s.push(daily, 20) != current {
		t.Errorf("the daily job has taken an image of another project, or has repeated an upload")
	}
	if out := s.check([]string{"image", "list", "--ids"}, 0); out != current+"\n" { // the catalog has the endpoint
		t.Errorf("visible images: %s", out)
	}
	warnings := captureStderr(t, func() {
		s.user("image show --json debian", 0, current, `"cached_on": null`, `"instant_boot": true`)
	})
	if warnings != "" {
		t.Error(warnings)
	}
	file := filepath.Join(t.TempDir(), "disk")
	s.user("pull -q debian "+file, 0)
	data, err := os.ReadFile(file)
	testkit.Must(t, err)
	if len(data) != 20 {
		t.Errorf("pull has written %d bytes", len(data))
	}
	s.user("push cli.go --visibility public", 4)

	login("reader", "demopw", "demo")
	s.user("image list --hidden", 0, old)
	s.user("image delete debian", 4)

	login("admin", "secret", "admin")
	s.push(daily, 30)
	s.user("image list --visibility all", 0, offered, current)
	s.user("image show debian", 2, current, ", project ")

	login("demo", "demopw", "demo")
	s.user("image delete debian", 0, current)
	s.user("image delete debian", 2, old)
	s.operator("serve --check --connect", 0, "\ntested:        Keystone: logged in as the service user\n")
}
