//go:build servers

package stores

import (
	"testing"

	"glimpse/bench/testenv"
	"glimpse/cmd/tests/systest/nodetest"
)

func TestDoctorNamesMistakesWithSwift(t *testing.T) {
	s := testenv.Swift(t)
	sound := []string{
		"stores.obj.type=swift", "stores.obj.auth_version=1", "stores.obj.auth_url=" + s.AuthURL, "stores.obj.user=" + s.User,
		"stores.obj.key=" + s.Key, "stores.obj.container=doctor", "stores.obj.create_container_on_put=true",
	}
	nodetest.ExamineMistakes(t, testenv.Glimpse, sound,
		nodetest.Mistake{Text: "the test of the store obj fails", Sets: []string{"stores.obj.key=s3cret"}},
		nodetest.Mistake{Text: "create_container_on_put", Sets: []string{"stores.obj.container=missing", "stores.obj.create_container_on_put=false"}})
}

func TestDoctorNamesMistakesWithCeph(t *testing.T) {
	testenv.CephBinary(t) // skips the test if Ceph is missing
	c := testenv.Ceph(t)
	c.NewUser(t, "doctor-reader", "mon", "profile rbd", "osd", "profile rbd-read-only pool="+c.Pool)
	sound := []string{"stores.ceph.type=rbd", "stores.ceph.conf=" + c.Conf, "stores.ceph.pool=" + c.Pool, "stores.ceph.user=" + c.User}
	nodetest.ExamineMistakes(t, testenv.CephGlimpse, sound,
		nodetest.Mistake{Text: "pool", Sets: []string{"stores.ceph.pool=missing"}},
		nodetest.Mistake{Text: "the test of the store ceph fails", Sets: []string{"stores.ceph.user=unknown"}},
		nodetest.Mistake{Text: "the store ceph is read-only", Sets: []string{"stores.ceph.user=doctor-reader"}})
}
