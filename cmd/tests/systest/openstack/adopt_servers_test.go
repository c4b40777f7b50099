//go:build servers

package openstack

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// glanceWithKeystone is the configuration of a Glance with a single store, as most tools write it. Its
// arguments are the database, the URL of Keystone, the password and the folder of the images.
const glanceWithKeystone = `[DEFAULT]
workers = 2
[database]
connection = mysql+pymysql%s
[keystone_authtoken]
auth_url = %s
auth_type = password
username = glance
password = %s
project_name = service
user_domain_id = default
project_domain_id = default
[paste_deploy]
flavor = keystone
[glance_store]
filesystem_store_datadir = %s
`

// A node with the converted configuration serves the images of Glance to users of Keystone. A Glance
// without store ids, which runs beside it, serves the images of the node.
func TestAdoptedConfigurationStartsNode(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "glance-api", "mariadbd")
	k, dsn, folder, dir := testenv.Keystone(t), testenv.MariaDB(t), t.TempDir(), t.TempDir()
	testenv.GlanceDB(t, dsn)
	g := testenv.Glance(t, dsn, folder, "[DEFAULT]", "enabled_backends =", "[glance_store]", "filesystem_store_datadir = "+folder)
	theirs, file := nodetest.On(t, g.Addr), filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 5<<20+3)
	first := theirs.Create("first", "raw")
	theirs.Upload(first, file)

	conf, output := filepath.Join(dir, "glance-api.conf"), filepath.Join(dir, "glimpse.yaml")
	api, ops := testenv.FreeAddress(t), testenv.FreeAddress(t)
	convert := func(password string, more ...string) error {
		testkit.Must(t, os.WriteFile(conf, fmt.Appendf(nil, glanceWithKeystone, strings.TrimPrefix(dsn, "mysql"), k.URL, password, folder), 0o600))
		_, err := testenv.TryRun(t, nil, testenv.Binary(t), append([]string{
			"adopt", conf, "-o", output, "--set", "data_dir=" + dir, "--set", "listen.api=" + api, "--set", "listen.ops=" + ops, "--set", "cache.memory.size=256MiB",
			"--user", "no-such-user", // the user of an installed package can't read the folders of the test
		}, more...)...)
		return err
	}
	for name, c := range map[string]struct {
		password string
		sets     []string
		want     string
	}{
		"wrong password": {"S3cret", nil, "auth.keystone"},
		"wrong folder":   {"glancepw", []string{"--set", "stores.file.path=" + t.TempDir()}, `former_paths: ["` + folder},
		"no file store":  {"glancepw", []string{"--set", "stores={web: {type: http}}", "--set", "default_store="}, `have "file" locations`},
	} {
		err := convert(c.password, append(c.sets, "--force")...)
		if err == nil || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), "exit status 6") || strings.Contains(err.Error(), "S3cret") {
			t.Errorf("%s: %v", name, err)
		}
	}
	testkit.Must(t, os.Rename(folder, folder+".away"))
	testkit.Must(t, os.Mkdir(folder, 0o755))
	if err := convert("glancepw", "--force"); err == nil || !strings.Contains(err.Error(), "contains none of the images") {
		t.Errorf("the folder is not mounted: %v", err)
	}
	testkit.Must(t, os.Remove(folder))
	testkit.Must(t, os.Rename(folder+".away", folder))
	if err := convert("glancepw"); err == nil || !strings.Contains(err.Error(), "--force") {
		t.Errorf("an existing file is replaced: %v", err)
	}
	testkit.Must(t, convert("glancepw", "--force"))

	n := testenv.NewGlimpseFromFile(t, output, dir, api, ops)
	n.Start()
	n.Claim()
	ours := nodetest.On(t, n.API).WithToken(k.Token(t, "admin", "secret", "admin"))
	ours.CheckDownload(first, file)
	second := ours.Create("second", "raw")
	ours.Upload(second, file)
	theirs.CheckDownload(second, file)
	withOtherID := func(path string) error {
		stores := "stores={other: {type: file, path: " + path + "}}"
		return convert("glancepw", "--force", "--set", stores, "--set", "default_store=other")
	}
	testkit.Must(t, withOtherID(folder))
	err := withOtherID(t.TempDir())
	if err == nil || !strings.Contains(err.Error(), `images use the store file`) {
		t.Errorf("a store with another id and folder: %v", err)
	}
	if code, _ := nodetest.On(t, n.API).Text("GET", "/v2/images", ""); code != 401 {
		t.Errorf("without a token: %d", code)
	}
}
