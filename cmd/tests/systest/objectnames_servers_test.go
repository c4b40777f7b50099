//go:build servers

package systest

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func (o storeOperator) checkAllNames() {
	o.checkNameAfterConversion()
	o.checkNamesOfLostObjects()
	for _, m := range strings.Fields(testenv.Run(o.t, nil, o.n.Binary(), "image", "list", "--ids", "--endpoint", o.base)) {
		if code, text := o.text("DELETE", "/v2/images/"+m, ""); code != 204 {
			o.t.Fatal(code, text)
		}
	}
	o.checkNamesAfterRestore()
}

func TestCorrectDataGetsItsNameInSwift(t *testing.T) {
	s, dir := testenv.Swift(t), t.TempDir()
	const container = "object-names"
	swift := func(args ...string) string { return testenv.Run(t, s.Env(), "swift", args...) }
	sets := []string{"default_store=tested", "audit.store_rate=0"}
	for _, key := range []string{
		"type=swift", "auth_version=1", "auth_url=" + s.AuthURL, "user=" + s.User, "key=" + s.Key, "container=" + container,
		"create_container_on_put=true", "large_object_size=1KiB",
	} {
		sets = append(sets, "stores.tested."+key)
	}
	newStoreOperator(t, testenv.Glimpse(t, sets...), storeTools{
		put: func(name, file string) { swift("upload", "--object-name", name, container, file) },
		read: func(name string) string {
			if !slices.Contains(strings.Fields(swift("list", container)), name) {
				return ""
			}
			return swift("download", "--output", "-", container, name)
		},
		setAside: func(name, suffix string) {
			swift("download", "--output", filepath.Join(dir, name+suffix), container, name)
			swift("delete", container, name)
		},
	}).checkAllNames()
}

func TestCorrectDataGetsItsNameInCeph(t *testing.T) {
	testenv.CephBinary(t) // skips the test if Ceph is missing
	c := testenv.Ceph(t)
	const pool = "names"
	c.NewPool(t, pool)
	c.NewUser(t, pool, testenv.GlanceRights(pool)...)
	n := testenv.CephGlimpse(t, "default_store=tested", "audit.store_rate=0",
		"stores.tested.type=rbd", "stores.tested.conf="+c.Conf, "stores.tested.pool="+pool, "stores.tested.user="+pool)
	newStoreOperator(t, n, storeTools{
		put: func(name, file string) {
			c.RBD(t, "import", "--no-progress", file, pool+"/"+name)
			c.RBD(t, "snap", "create", "--no-progress", pool+"/"+name+"@snap")
		},
		read: func(name string) string {
			if !slices.Contains(strings.Fields(c.RBD(t, "ls", pool)), name) {
				return ""
			}
			return c.RBD(t, "export", "--no-progress", pool+"/"+name+"@snap", "-")
		},
		setAside: func(name, suffix string) { c.RBD(t, "rename", pool+"/"+name, pool+"/"+name+suffix) },
	}).checkAllNames()
}

// In S3, all objects of Glimpse have random names. Those of a Glance do not.
func TestUnknownObjectsInS3AreListed(t *testing.T) {
	s := testenv.NewVersitygw(t)
	bucket := filepath.Join(s.Data, "names")
	testkit.Must(t, os.Mkdir(bucket, 0o700))
	n := testenv.Glimpse(t, "default_store=tested", "stores.tested.type=s3", "stores.tested.endpoint="+s.URL, "stores.tested.bucket=names",
		"stores.tested.access_key="+s.Access, "stores.tested.secret_key="+s.Secret)
	o := newStoreOperator(t, n, folderTools(t, bucket))
	later, queued, leftover := o.restoreBackup()
	o.checkFindings("--accept-unknown", []string{later, queued}, []string{leftover})
}
