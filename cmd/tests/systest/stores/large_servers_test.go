//go:build servers

package stores

import (
	"testing"

	"glimpse/bench/testenv"
)

// largeStores returns one writable store for each driver with its keys. The bucket is on the
// same Ceph cluster as the pool, because a separate S3 server would need twice the disk
// space.
func largeStores(t *testing.T) (ids, sets []string) {
	swift := testenv.Swift(t)
	ids, sets = []string{"main", "swift"}, []string{
		"stores.main.thin_provisioning=true",
		"stores.swift.type=swift", "stores.swift.auth_version=1", "stores.swift.auth_url=" + swift.AuthURL, "stores.swift.user=" + swift.User,
		"stores.swift.key=" + swift.Key, "stores.swift.container=large", "stores.swift.create_container_on_put=true",
	}
	if testenv.HasCeph(t) {
		c, g := testenv.Ceph(t), testenv.RGW(t)
		ids = append(ids, "ceph", "s3")
		sets = append(
			sets,
			"stores.ceph.type=rbd", "stores.ceph.conf="+c.Conf, "stores.ceph.pool="+c.Pool, "stores.ceph.user="+c.User,
			"stores.ceph.thin_provisioning=true",
			"stores.s3.type=s3", "stores.s3.endpoint="+g.URL, "stores.s3.access_key="+g.AccessKey, "stores.s3.secret_key="+g.SecretKey,
			"stores.s3.region=default", "stores.s3.bucket=large", "stores.s3.create_bucket=true",
		)
	}
	for _, id := range ids {
		sets = append(sets, "stores."+id+".cache=off")
	}
	return ids, sets
}
