//go:build servers

package stores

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

func (o storeOperator) checkAllNames() {
	o.checkNameAfterConversion()
	o.checkNamesOfLostObjects()
	for m := range strings.FieldsSeq(testenv.Run(o.T, nil, o.n.Binary(), "image", "list", "--ids", "--endpoint", o.Base)) {
		if code, text := o.Text("DELETE", "/v2/images/"+m, ""); code != 204 {
			o.T.Fatal(code, text)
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

func newCephOperator(t *testing.T, pool string) (storeOperator, *testenv.CephCluster) {
	testenv.CephBinary(t) // skips the test if Ceph is missing
	c := testenv.Ceph(t)
	c.NewPool(t, pool)
	c.NewUser(t, pool, testenv.GlanceRights(pool)...)
	n := testenv.CephGlimpse(t, "default_store=tested", "audit.store_rate=0",
		"stores.tested.type=rbd", "stores.tested.conf="+c.Conf, "stores.tested.pool="+pool, "stores.tested.user="+pool)
	return newStoreOperator(t, n, cephTools(t, c, pool)), c
}

func cephTools(t *testing.T, c *testenv.CephCluster, pool string) storeTools {
	return storeTools{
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
	}
}

func TestCorrectDataGetsItsNameInCeph(t *testing.T) {
	o, _ := newCephOperator(t, "names")
	o.checkAllNames()
}

// Ceph moves an object with clones of version 2 to its trash, but refuses to delete an object with clones of version 1.
func TestClonesKeepTheFormerObjectWhileTheImageGetsItsName(t *testing.T) {
	const pool, advice = "cloned-names", "flatten or remove the clones, or rename the object to "
	o, c := newCephOperator(t, pool)
	files := map[string]string{} // by the name of the clone
	addCloned := func(clone, version string) (string, string) {
		id, file, disk := o.AddQcow2()
		c.RBD(t, "clone", "--rbd-default-clone-format", version, pool+"/"+id+"@snap", pool+"/"+clone)
		files[clone] = string(file)
		return id, string(disk)
	}
	flattened, flattenedDisk := addCloned("flattened", "1")
	moved, movedDisk := addCloned("moved", "1")
	trashed, trashedDisk := addCloned("trashed", "2")
	// Downloads may still read the former object, so it must not be moved yet. A clone of version 2 is no obstacle.
	if out := o.run("store convert tested", true); strings.Count(out, "remove the clones; then wait") != 2 {
		t.Errorf("two of three images need advice about their clones: %s", out)
	}

	o.passWeeks()
	o.checkObject(flattened, files["flattened"])
	o.followAdvice(o.run("store verify tested "+trashed, true), trashed, trashedDisk)
	o.run("store rename tested", false, advice+flattened, advice+moved)
	o.run("db check", true, advice+flattened, advice+moved)

	c.RBD(t, "flatten", "--no-progress", pool+"/flattened")
	o.setAside(moved, ".aside")
	finishService(t, o.n, "reaper")
	_, err := o.db.ExecContext(t.Context(), "UPDATE glimpse_names SET blocked_until = 1") // a day after the repeated deletion
	testkit.Must(t, err)
	o.followAdvice(o.run("store verify tested "+flattened, true), flattened, flattenedDisk)
	o.followAdvice(o.run("store verify tested "+moved, true), moved, movedDisk)
	for clone, want := range files {
		if c.RBD(t, "export", "--no-progress", pool+"/"+clone, "-") != want {
			t.Errorf("the clone %s has other data", clone)
		}
	}
}

// Each node has a folder of its own. Both folders have the same path, as on real machines.
func TestCorrectDataGetsItsNameInFoldersOfNodes(t *testing.T) {
	t.Parallel()
	dsn, dir := testenv.MariaDB(t), t.TempDir()
	settings := func(name, join string) []string {
		return append(testenv.MemberSettings(t, name, dsn, join, t.TempDir()),
			"default_store=tested", "stores.tested.type=file", "stores.tested.path="+dir)
	}
	holder := testenv.Glimpse(t, settings("holder", "")...)
	o := newStoreOperator(t, holder, folderTools(t, dir))
	id, _, disk := o.AddQcow2()
	other := newStoreOperator(t, testenv.NewGlimpse(t, settings("other", nodetest.SettingOf(holder, "listen.gossip"))...), folderTools(t, dir))
	other.checkFindings("", nil, nil)

	// For a moment, the path shows the folder of the other node, which has a file from the time before a restore. The other
	// node does not run yet, so no node reads the file.
	o.setAside(id, ".holder")
	o.put(id, o.newFile())
	other.checkFindings("", nil, []string{id})
	testkit.Must(t, os.Rename(filepath.Join(dir, id+".holder"), filepath.Join(dir, id)))

	other.n.Start()
	nodetest.WaitForCluster(t, holder, other.n)
	for _, command := range []string{"convert", "rename"} {
		_, err := testenv.TryRun(t, nil, holder.Binary(), append([]string{"store", command, "tested", id}, other.n.Args()...)...)
		if err == nil || !strings.Contains(err.Error(), "on the node holder") {
			t.Errorf("store %s on the other node: %v", command, err)
		}
	}
	advice := o.run("store convert tested", true, "wait until the reaper")
	o.run("service pause reaper", true)
	_, err := o.db.ExecContext(t.Context(), "UPDATE glimpse_uploads SET lease_until = 0 WHERE state = 'live'")
	testkit.Must(t, err)
	o.run("db claim", true) // the other node need not wait for a heartbeat
	finishService(t, other.n, "reaper")
	o.run("service resume reaper", true)
	finishService(t, holder, "reaper")
	o.checkLog(id, "the former data of an image")
	o.followAdvice(advice, id, string(disk))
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
