//go:build servers

package openstack

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

func TestDoctorWithRealServers(t *testing.T) {
	k, s3, dsn, images := testenv.Keystone(t), testenv.NewVersitygw(t), testenv.MariaDB(t), t.TempDir()
	testkit.Must(t, os.Mkdir(filepath.Join(s3.Data, "images"), 0o700))
	common := []string{
		"cache.memory.size=128MiB", "cache.disk.size=0", "log.trusted_proxies=[127.0.0.1/32]", "api.direct_downloads=[{network: 127.0.0.0/8}]",
		"auth.mode=keystone", "auth.keystone.auth_url=" + k.URL, "auth.keystone.password=glancepw",
		"stores.s3.type=s3", "stores.s3.endpoint=" + s3.URL, "stores.s3.bucket=images",
		"stores.s3.access_key=" + s3.Access, "stores.s3.secret_key=" + s3.Secret,
	}
	n1 := testenv.Glimpse(t, slices.Concat(testenv.MemberSettings(t, "n1", dsn, "", images), common)...)
	member := func(name string, more ...string) *testenv.Node {
		return testenv.Glimpse(t, slices.Concat(testenv.MemberSettings(t, name, dsn, nodetest.SettingOf(n1, "listen.gossip"), images), common, more)...)
	}
	n2 := member("n2")
	nodetest.WaitForCluster(t, n1, n2)
	expect := func(sound bool, out string, ok bool, texts ...string) {
		t.Helper()
		if ok != sound || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
			t.Errorf("want %q:\n%s", texts, out)
		}
		t.Log(out)
	}
	out, ok := nodetest.RunOnNode(t, n2, "doctor")
	expect(true, out, ok, "[n1, n2] Keystone", "[n1, n2] a new object in the store s3", "[n1, n2] a new object in the store main")
	if left, _ := filepath.Glob(filepath.Join(s3.Data, "images", "[^.]*")); len(left) > 0 {
		t.Errorf("objects of the doctor are left: %q", left)
	}

	n3 := member("n3", "auth.keystone.username=demo", "auth.keystone.password=demopw", "auth.keystone.project_name=demo",
		"stores.s3.secret_key=wrong")
	nodetest.WaitForCluster(t, n1, n2, n3)
	out, ok = nodetest.RunOnNode(t, n1, "doctor")
	expect(false, out, ok, "[n3] the service user has neither the role", "[n3] the test of the store s3 fails")
}

func TestDoctorNamesMistakesWithRabbitMQ(t *testing.T) {
	const key = "notifications.transport_url=rabbit://guest:"
	address := testenv.RabbitMQ(t).Addr
	nodetest.ExamineMistakes(t, testenv.Glimpse, []string{key + "guest@" + address + "/"},
		nodetest.Mistake{Text: "password", Sets: []string{key + "s3cret@" + address + "/"}},
		nodetest.Mistake{Text: "127.0.0.1:1", Sets: []string{key + "guest@" + address + ",guest:guest@127.0.0.1:1/"}},
		nodetest.Mistake{Text: "vhost", Sets: []string{key + "guest@" + address + "/missing"}})
}

func TestDoctorNamesMistakesWithKeystone(t *testing.T) {
	sound := []string{"auth.mode=keystone", "auth.keystone.auth_url=" + testenv.Keystone(t).URL, "auth.keystone.password=glancepw"}
	start := func(t testing.TB, sets ...string) *testenv.Node {
		if sets[len(sets)-1] != sound[len(sound)-1] { // such a node never becomes ready, so the doctor tests its machine alone
			return testenv.NewGlimpse(t, sets...)
		}
		return testenv.Glimpse(t, sets...)
	}
	nodetest.ExamineMistakes(t, start, sound,
		nodetest.Mistake{Text: "refuses the login", Sets: []string{"auth.keystone.password=s3cret"}},
		nodetest.Mistake{
			Text: "refuses the login", Sets: []string{"auth.keystone.username=demo", "auth.keystone.password=demopw"},
		})
}
