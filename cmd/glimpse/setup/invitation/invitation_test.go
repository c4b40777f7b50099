package invitation

import (
	"bytes"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cluster/ca"
	"glimpse/cluster/membership"
	"glimpse/cmd/glimpse/config"
)

const (
	database = "registry: {url: 'mysql://glance:dbsecret@127.0.0.1:1/glance'}\nauth: {force: true}\n"
	shared   = database + "stores: {main: {type: file, path: /srv/images, shared: true}}\n"
)

// inviter is a machine with a CA.
type inviter struct {
	*testing.T
	dir     string
	ca      ca.KeyPair
	environ []string
}

func newInviter(t *testing.T) *inviter {
	pair, err := ca.CreateAuthority("prod", time.Now(), time.Hour)
	testkit.Must(t, err)
	m := &inviter{T: t, dir: t.TempDir(), ca: pair}
	m.write("ca.pem", string(pair.Cert))
	m.write("ca-key.pem", string(pair.Key))
	m.write("gossip.keys", membership.NewKey())
	return m
}

func (m *inviter) write(name, content string) string {
	file := filepath.Join(m.dir, name)
	testkit.Must(m, os.MkdirAll(filepath.Dir(file), 0o700))
	testkit.Must(m, os.WriteFile(file, []byte(content), 0o600))
	return file
}

func (m *inviter) request(text string, sets ...string) Request {
	m.Helper()
	source, err := config.Load(m.write("glimpse.yaml", text), m.environ, nil)
	testkit.Must(m, err)
	return Request{
		Source: source, Environ: m.environ, CADir: m.dir, Name: "n2", Sets: sets, Now: time.Now(), Life: time.Hour, CertLife: time.Hour,
	}
}

func (m *inviter) try(text string, sets ...string) (*Invitation, error) {
	m.Helper()
	v, _, err := Make(m.request(text, sets...))
	return v, err
}

func (m *inviter) invite(text string, sets ...string) (*Invitation, []byte) {
	m.Helper()
	v, err := m.try(text, sets...)
	testkit.Must(m, err)
	file, err := v.Encode()
	testkit.Must(m, err)
	v, err = Decode(file, time.Now())
	testkit.Must(m, err)
	return v, file
}

func (m *inviter) configure(v *Invitation, machine Machine) config.Config {
	m.Helper()
	machine.File = filepath.Join(m.TempDir(), "glimpse.yaml")
	_, c, err := v.Configure(machine)
	testkit.Must(m, err)
	return c
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "dbsecret") {
		t.Errorf("want an error with %q, got %v", text, err)
	}
}

func TestWrongRequestIsRefusedWithItsRemedy(t *testing.T) {
	for want, spoil := range map[string]func(*inviter, *Request){
		"no name for a node":  func(_ *inviter, r *Request) { r.Name = "../n2" },
		"--id must be":        func(_ *inviter, r *Request) { r.ID = "n2" },
		"with --config":       func(_ *inviter, r *Request) { r.Source.File = "" },
		"with --dir":          func(m *inviter, r *Request) { r.CADir = m.TempDir() },
		"lacks cluster.tls":   func(_ *inviter, r *Request) { r.Source.Cluster.Label = "live" },
		"gossip.keys":         func(m *inviter, _ *Request) { m.write("gossip.keys", "dbsecret") },
		"is for an edge zone": func(_ *inviter, r *Request) { r.Source.Cluster.Edge, r.Sets = true, []string{"node.zone=other"} },
		"cluster.label: set it": func(m *inviter, _ *Request) {
			cert, key := testenv.Certificate(m)
			testkit.Must(m, os.Rename(cert, filepath.Join(m.dir, "ca.pem")))
			testkit.Must(m, os.Rename(key, filepath.Join(m.dir, "ca-key.pem")))
		},
	} {
		m := newInviter(t)
		r := m.request(shared)
		spoil(m, &r)
		_, _, err := Make(r)
		wantError(t, err, want)
	}
}

func TestChangedInvitationIsRefused(t *testing.T) {
	_, file := newInviter(t).invite(shared + "trial: true\n")
	for _, changed := range [][]byte{file[:len(file)-20], bytes.ReplaceAll(file, []byte("trial: true"), []byte("trial: false"))} {
		_, err := Decode(changed, time.Now())
		wantError(t, err, "incomplete or was changed")
	}
	for _, other := range []string{"", shared} {
		_, err := Decode([]byte(other), time.Now())
		wantError(t, err, "no invitation")
	}
}

func TestExpiredInvitationIsRefused(t *testing.T) {
	v, file := newInviter(t).invite(shared)
	_, err := Decode(file, v.Expires.Add(-time.Second))
	testkit.Must(t, err)
	_, err = Decode(file, v.Expires)
	wantError(t, err, "expired")
}

func TestFilesOfInvitationStayInTheirFolder(t *testing.T) {
	v, _ := newInviter(t).invite(shared)
	v.Files["../policy.yaml"] = ""
	file, err := v.Encode()
	testkit.Must(t, err)
	_, err = Decode(file, time.Now())
	wantError(t, err, "outside")
}

func TestTrialCannotBeLeft(t *testing.T) {
	m := newInviter(t)
	_, err := m.try(shared+"trial: true\n", "trial=false")
	wantError(t, err, "belongs to a trial")
	m.environ = []string{"GLIMPSE_TRIAL=true"}
	v, _ := m.invite(shared)
	if !m.configure(v, Machine{}).Trial {
		t.Error("the node is no trial")
	}
	_, _, err = v.Configure(Machine{Sets: []string{"trial=false"}})
	wantError(t, err, "belongs to a trial")
}

func TestKeyOfCADoesNotTravel(t *testing.T) {
	m := newInviter(t)
	m.write("ca.pem", string(m.ca.Cert)+string(m.ca.Key))
	_, file := m.invite(shared)
	if line := bytes.Split(m.ca.Key, []byte("\n"))[2]; bytes.Contains(file, line) {
		t.Error("the invitation contains the key of the CA")
	}
	_, err := m.try(shared + "signatures: {certificates: .}\n")
	wantError(t, err, "contains the key of the CA")
}

func TestKeysOfOtherMachinesDoNotTravel(t *testing.T) {
	m := newInviter(t)
	m.write("tls.pem", "certificate")
	key := m.write("tls.key", "tlssecret")
	v, file := m.invite(shared + "listen: {tls: {address: '0.0.0.0:443', cert: tls.pem, key: tls.key}}\n")
	if c := m.configure(v, Machine{}); bytes.Contains(file, []byte("tlssecret")) || c.Listen.TLS.Key != key {
		t.Errorf("the key has travelled, to %s", c.Listen.TLS.Key)
	}
}

const sites = database + `node: {zone: centre}
default_store: centre
stores:
  centre: &s3 {type: s3, endpoint: 'http://127.0.0.1:1', bucket: b, access_key: a, secret_key: centresecret, zone: centre, cacert: c.pem}
  east: {<<: *s3, secret_key: 0123, zone: east, cacert: ""} # before: oldsecret
  web: {type: http}
`

func TestInvitationHasOnlyStoresOfItsZone(t *testing.T) {
	m := newInviter(t)
	m.write("c.pem", "centrefile")
	v, file := m.invite(sites, "node.zone=east")
	for _, secret := range []string{"centresecret", "centrefile", "oldsecret"} {
		if bytes.Contains(file, []byte(secret)) {
			t.Errorf("the invitation contains %s", secret)
		}
	}
	c := m.configure(v, Machine{})
	if len(c.Stores) != 2 || c.DefaultStore != "east" || c.Stores["east"]["bucket"] != "b" || !strings.Contains(v.Config, "secret_key: 0123") {
		t.Errorf("wrong stores:\n%s", v.Config)
	}
	_, _, err := v.Configure(Machine{Sets: []string{"node.zone=centre"}})
	wantError(t, err, `--zone "centre"`)

	v, _ = m.invite(sites, "node.zone=east", "cluster.edge=true")
	if c := m.configure(v, Machine{}); len(c.Stores) != 1 {
		t.Errorf("an edge zone has %d stores", len(c.Stores))
	}
	v, _ = m.invite(sites, "node.zone=rack-1")
	if c := m.configure(v, Machine{Sets: []string{"node.zone=rack-2"}}); len(c.Stores) != 1 || c.DefaultStore != "" || c.Node.Zone != "rack-2" {
		t.Errorf("a zone without stores:\n%s", v.Config)
	}
}

func TestFolderOfSingleNodeNeedsDecision(t *testing.T) {
	m := newInviter(t)
	_, err := m.try(database)
	wantError(t, err, "--set stores.main.shared=true")
	for _, value := range []string{"true", "false"} {
		m.invite(database, "stores.main.shared="+value)
	}
}

func TestMemberInvitesWithItsPresentKeys(t *testing.T) {
	m, other := newInviter(t), newInviter(t)
	const member = shared + `node: {name: n1}
cluster: {label: live, keyring_file: own/keys, tls: {ca: own/ca.pem, cert: own/c, key: own/k}, advertise: {gossip: '127.0.0.1:1'}}
`
	keys := membership.NewKey() + "\n" + membership.NewKey() + "\n"
	m.write("own/keys", keys)
	m.write("own/ca.pem", string(other.ca.Cert))
	_, err := m.try(member)
	wantError(t, err, "does not contain the CA")
	both := string(other.ca.Cert) + string(m.ca.Cert)
	m.write("own/ca.pem", both)
	v, _ := m.invite(member)
	c := m.configure(v, Machine{})
	if v.GossipKeys != keys || v.CA != both || c.Cluster.Label != "live" || c.Node.Name != "n2" || c.Cluster.Advertise.Gossip != "" {
		t.Errorf("the invitation differs from the member:\n%s", v.Config)
	}
}

func TestFilesOfConfigurationTravel(t *testing.T) {
	m := newInviter(t)
	m.write("policy.yaml", "first")
	m.write("policy.d/a.yaml", "second")
	m.write("policy.d/.a.yaml.swp", "hidden")
	m.write("maintenance", "")
	m.environ = []string{"GLIMPSE_REGISTRY_URL=mysql://u:p@127.0.0.1:1/d?ssl_ca=" + m.write("db.pem", string(m.ca.Cert))}
	v, _ := m.invite(shared + "api: {disable_by_file_path: maintenance}\n")
	target := &inviter{T: t, dir: filepath.Join(t.TempDir(), "a b&c")}
	for name, content := range v.Files {
		if !strings.HasSuffix(name, "/") {
			target.write(name, content)
		}
	}
	c := m.configure(v, Machine{Folder: target.dir})
	for file, want := range map[string]string{c.Auth.PolicyFile: "first", c.Auth.PolicyDirs[0] + "/a.yaml": "second"} {
		if got, err := os.ReadFile(file); string(got) != want || !strings.HasPrefix(file, target.dir) {
			t.Errorf("%s: %q, %v", file, got, err)
		}
	}
	if len(v.Files) != 4 || !strings.HasSuffix(c.Registry.URL.Reveal(), "/a+b%26c/registry.url/ssl_ca.pem") {
		t.Errorf("%d files, and the database %s", len(v.Files), c.Registry.URL.Reveal())
	}
	_, err := m.try(shared, "auth.policy_file=missing.yaml")
	wantError(t, err, "auth.policy_file")
}

func TestListenersMoveToTheNewMachine(t *testing.T) {
	m := newInviter(t)
	networks := []netip.Prefix{netip.MustParsePrefix("198.51.100.7/24"), netip.MustParsePrefix("192.0.2.12/24")}
	for _, c := range []struct{ api, address, want string }{
		{"192.0.2.11:9392", "", "192.0.2.12:9392 192.0.2.12:9293 127.0.0.1:9294"},
		{"0.0.0.0:9392", "", "0.0.0.0:9392 0.0.0.0:9293 127.0.0.1:9294"},
		{"0.0.0.0:9392", "2001:db8::1", "[2001:db8::1]:9392 [2001:db8::1]:9293 127.0.0.1:9294"},
		{"127.0.0.1:9392", "192.0.2.12", "127.0.0.1:9392 192.0.2.12:9293 127.0.0.1:9294"},
		{"127.0.0.1:9392", "127.0.0.2", "127.0.0.2:9392 127.0.0.2:9293 127.0.0.2:9294"},
	} {
		v, _ := m.invite(shared + "listen: {api: '" + c.api + "'}\n")
		address, _ := netip.ParseAddr(c.address)
		l := m.configure(v, Machine{Address: address, Networks: networks}).Listen
		if got := []string{l.API, l.Peer, l.Ops}; !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
	for _, api := range []string{"203.0.113.1:9392", "ctl1.example.org:9392"} {
		v, _ := m.invite(shared + "listen: {api: '" + api + "'}\n")
		_, _, err := v.Configure(Machine{Networks: networks})
		wantError(t, err, "--address")
	}
}

func TestClusterInFrontOfGlanceNeedsAddresses(t *testing.T) {
	m := newInviter(t)
	const cache = "registry: {url: 'http://127.0.0.1:1'}\n"
	_, err := m.try(cache)
	wantError(t, err, "cluster.join")
	v, _ := m.invite(cache, "cluster.join=[127.0.0.1:1]")
	if c := m.configure(v, Machine{}); c.Registry.Upstream == "" || len(c.Cluster.Join) != 1 {
		t.Errorf("wrong keys:\n%s", v.Config)
	}
	_, err = m.try("stores: {main: {type: file, path: images, shared: true}}\n")
	wantError(t, err, "requires MySQL")
}

func TestInvitationSurvivesEditorsAndDeploymentTools(t *testing.T) {
	v, _ := newInviter(t).invite(shared)
	v.HTTPS = "a certificate\n\n\n"
	file, err := v.Encode()
	testkit.Must(t, err)
	want, err := Decode(file, time.Now())
	testkit.Must(t, err)
	windows := bytes.ReplaceAll(file, []byte("\n"), []byte("\r\n"))
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes(windows)
	testkit.Must(t, err)
	for name, text := range map[string][]byte{
		"UTF-16": utf16,
		"CRLF":   windows, "no last line feed": bytes.TrimSpace(file), "both": bytes.TrimSuffix(windows, []byte("\n")),
		"byte order mark": append([]byte("\ufeff"), windows...), "further lines": []byte("\n" + string(file) + "\n \n"),
	} {
		got, err := Decode(text, time.Now())
		if err != nil || got.Serial != want.Serial || got.GossipKeys != want.GossipKeys || got.HTTPS != v.HTTPS {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The previous release writes the file for HTTPS last.
func TestInvitationMayEndWithEmptyLines(t *testing.T) {
	const body = "expires: 2999-01-01T00:00:00Z\nhttps: |+\n    a certificate\n\n\n"
	v, err := Decode([]byte(header+checksum([]byte(body))+"\n"+body), time.Now())
	if err != nil || v.HTTPS != "a certificate\n\n\n" {
		t.Errorf("%+v, %v", v, err)
	}
}
