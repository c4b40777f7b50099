//go:build servers

package systest

import (
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

// mistake is a change of sound settings, and a part of the finding that it must cause.
type mistake struct {
	text string
	sets []string
}

// examineMistakes runs the doctor on a node with the sound settings, and on one with each mistake.
func examineMistakes(t *testing.T, start func(testing.TB, ...string) *testenv.Node, sound []string, mistakes ...mistake) {
	t.Helper()
	for _, m := range append([]mistake{{text: "no findings"}}, mistakes...) {
		n := start(t, slices.Concat([]string{"cache.memory.size=512MiB", "cache.disk.size=0"}, sound, m.sets)...)
		out, ok := runOnNode(t, n, "doctor")
		if n.IsRunning() {
			n.Stop()
		}
		if ok != (m.sets == nil) || !strings.Contains(out, m.text) || strings.Contains(out, "s3cret") {
			t.Errorf("%q: want %q, and no secret", m.sets, m.text)
		}
		t.Logf("%q:\n%s", m.sets, out)
	}
}

func TestDoctorNamesMistakesWithSwift(t *testing.T) {
	s := testenv.Swift(t)
	sound := []string{
		"stores.obj.type=swift", "stores.obj.auth_version=1", "stores.obj.auth_url=" + s.AuthURL, "stores.obj.user=" + s.User,
		"stores.obj.key=" + s.Key, "stores.obj.container=doctor", "stores.obj.create_container_on_put=true",
	}
	examineMistakes(t, testenv.Glimpse, sound,
		mistake{"the test of the store obj fails", []string{"stores.obj.key=s3cret"}},
		mistake{"create_container_on_put", []string{"stores.obj.container=missing", "stores.obj.create_container_on_put=false"}})
}

func TestDoctorNamesMistakesWithCeph(t *testing.T) {
	testenv.CephBinary(t) // skips the test if Ceph is missing
	c := testenv.Ceph(t)
	c.NewUser(t, "doctor-reader", "mon", "profile rbd", "osd", "profile rbd-read-only pool="+c.Pool)
	sound := []string{"stores.ceph.type=rbd", "stores.ceph.conf=" + c.Conf, "stores.ceph.pool=" + c.Pool, "stores.ceph.user=" + c.User}
	examineMistakes(t, testenv.CephGlimpse, sound,
		mistake{"pool", []string{"stores.ceph.pool=missing"}},
		mistake{"the test of the store ceph fails", []string{"stores.ceph.user=unknown"}},
		mistake{"the store ceph is read-only", []string{"stores.ceph.user=doctor-reader"}})
}

func TestDoctorNamesMistakesWithRabbitMQ(t *testing.T) {
	const key = "notifications.transport_url=rabbit://guest:"
	address := testenv.RabbitMQ(t).Addr
	examineMistakes(t, testenv.Glimpse, []string{key + "guest@" + address + "/"},
		mistake{"password", []string{key + "s3cret@" + address + "/"}},
		mistake{"127.0.0.1:1", []string{key + "guest@" + address + ",guest:guest@127.0.0.1:1/"}},
		mistake{"vhost", []string{key + "guest@" + address + "/missing"}})
}

func TestDoctorNamesMistakesWithKeystone(t *testing.T) {
	sound := []string{"auth.mode=keystone", "auth.keystone.auth_url=" + testenv.Keystone(t).URL, "auth.keystone.password=glancepw"}
	start := func(t testing.TB, sets ...string) *testenv.Node {
		if sets[len(sets)-1] != sound[len(sound)-1] { // such a node never becomes ready, so the doctor tests its machine alone
			return testenv.NewGlimpse(t, sets...)
		}
		return testenv.Glimpse(t, sets...)
	}
	examineMistakes(t, start, sound,
		mistake{"refuses the login", []string{"auth.keystone.password=s3cret"}},
		mistake{"refuses the login", []string{"auth.keystone.username=demo", "auth.keystone.password=demopw"}})
}
