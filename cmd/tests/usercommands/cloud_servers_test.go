//go:build servers

package usercommands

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

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/packet"
)

const glanceSettings = testenv.GlanceWithKeystone + `
service_type = image
[import_filtering_opts]
allowed_hosts = [127.0.0.1]
allowed_ports = []`

// startGlance returns the endpoint of a Glance that asks Keystone.
func startGlance(t *testing.T, r *testenv.GlanceRelease) string {
	dsn := testenv.MariaDB(t)
	r.CreateTables(t, dsn)
	return r.StartWorkers(t, 2, dsn, t.TempDir(), fmt.Sprintf(glanceSettings, testenv.Keystone(t).URL)).URL("")
}

// startNode returns the endpoint of a node with a database, and with the stores of that Glance.
func startNode(t *testing.T) string {
	return testenv.Glimpse(t, "auth.mode=keystone", "auth.keystone.auth_url="+testenv.Keystone(t).URL,
		"auth.keystone.password=glancepw", "stores.spare.type=file", "stores.spare.path=spare",
		"import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]",
		"links.keys=["+strings.Repeat("link", 10)+"]").URL("")
}

// cloud is a way to an Image service.
type cloud struct {
	name, endpoint string
	offers         extension
	isRestricted   bool // the login is an application credential that allows only /v2/**

	// With these fields, the user works on a host of a datacenter instead of this machine.
	datacenter *testenv.Datacenter
	host       *testenv.Host
}

// keystone returns the server, and the options of clouds.yaml with which the user reaches it.
func (c cloud) keystone(t *testing.T) (k *testenv.KeystoneServer, url, options string) {
	if c.host != nil {
		return c.datacenter.Keystone, testenv.AuthURL, "cacert: " + testenv.CAFile + ", "
	}
	k = testenv.Keystone(t)
	return k, k.URL, ""
}

// expose returns the URL with which the user reaches a server of the test.
func (c cloud) expose(url string) string {
	if c.host != nil {
		return c.datacenter.Expose(url)
	}
	return url
}

// run runs the rows, and deletes their images.
func (c cloud) run(t *testing.T, groups []group) {
	t.Run(c.name, func(t *testing.T) {
		sh := c.prepare(t)
		for _, g := range groups {
			t.Run(g.name, func(t *testing.T) {
				for _, r := range g.rows {
					out, err := sh(r.line)
					names := strings.Contains(out, "extension") && strings.Contains(out, "/glimpse/v1/")
					switch works := r.needs <= c.offers; {
					case works && err != nil:
						t.Errorf("%s\n%.2000s", r.line, out)
					case !works && (err == nil || !names):
						t.Errorf("%s\nmust fail and name the extension: %.2000s", r.line, out)
					}
				}
			})
		}
		_, err := sh(`(glimpse image list --ids; glimpse image list --ids --hidden) | xargs glimpse image delete`)
		testkit.Must(t, err)
	})
}

// login returns an entry of clouds.yaml.
func (c cloud) login(t *testing.T, user, password, project string) string {
	k, url, options := c.keystone(t)
	kind, auth := "password", fmt.Sprintf("username: %s, password: %s, project_name: %s", user, password, project)
	if c.isRestricted {
		id, secret := k.CredentialForPath(t, user, password, project, "/v2/**")
		kind = "v3applicationcredential"
		auth = fmt.Sprintf("application_credential_id: %q, application_credential_secret: %q", id, secret)
	}
	return fmt.Sprintf("{%sregion_name: %s, auth_type: %s, auth: {auth_url: %q, %s}}", options, c.name, kind, url, auth)
}

// prepare writes the login and the files of a user. It returns the shell of this user.
func (c cloud) prepare(t *testing.T) func(line string) (string, error) {
	testenv.Need(t, "qemu-img", "curl")
	dir, err := os.MkdirTemp("", "user-") // the path of t.TempDir is too long for sockets
	testkit.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	write := func(name, text string) { testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)) }
	web := httptest.NewServer(http.FileServer(http.Dir(dir)))
	t.Cleanup(web.Close)

	k, _, _ := c.keystone(t)
	k.SetImageEndpointIn(t, c.name, c.endpoint)
	write("clouds.yaml", fmt.Sprintf("clouds: {tested: %s, host: %s, other: {auth_type: none, auth: {endpoint: %q}}}",
		c.login(t, "demo", "demopw", "demo"), c.login(t, "glance", "glancepw", "service"),
		c.expose(testenv.Glimpse(t).URL(""))))
	env := []string{
		"PATH=" + filepath.Dir(testenv.Binary(t)) + ":" + os.Getenv("PATH"), "HOME=" + dir, "OS_CLOUD=tested",
		"REGION=" + c.name, "ENDPOINT=" + c.endpoint, "PROJECT=" + k.ProjectID(t, "demo"),
		"WEB=" + c.expose(web.URL), "RAW=" + testkit.ID(t), "QCOW2=" + testkit.ID(t),
	}
	sh := func(line string) (string, error) {
		if c.host != nil {
			return c.host.TryShell(helpers+line, append(env, "CURL_CA_BUNDLE="+testenv.CAFile)...)
		}
		// The namespaces of other tests would inherit a mount, and delay its end.
		return testenv.TryRun(t, env, "unshare", "--mount", "bash", "-c", "exec 2>&1; cd; "+helpers+line)
	}

	write("disk.raw", string(testkit.Bytes(9<<20))) // three parts, and more than the buffers of a connection
	write("vmlinuz", "MZ"+strings.Repeat("\xff", 0x1fc)+"\x55\xaa\xeb\x6aHdrS"+strings.Repeat("\x01", 100_000))
	list, err := sh(`head -c 1M disk.raw >small.raw; gzip -k small.raw
		qemu-img convert -f raw -O qcow2 small.raw disk.qcow2; sha256sum small.raw | tee SUMS`)
	testkit.Must(t, err)
	vendor, err := openpgp.NewEntity("Vendor", "", "", &packet.Config{Algorithm: packet.PubKeyAlgoEdDSA})
	testkit.Must(t, err)
	var key, signature strings.Builder
	testkit.Must(t, vendor.Serialize(&key))
	testkit.Must(t, openpgp.DetachSign(&signature, vendor, strings.NewReader(list), nil))
	write("key", key.String())
	write("SUMS.sig", signature.String())
	return sh
}
