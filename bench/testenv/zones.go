package testenv

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Zones is a cluster with certificates and a gossip key on the sites of a WAN. Each site is
// a zone.
type Zones struct {
	*WAN
	dir string // folder of the CA and the gossip key
	url string // URL of the database for all sites
	DSN string // URL of the database without the WAN
	Web *Web   // image store at the first site
}

// NewZones prepares a cluster. Its MariaDB and nginx are at the first site. lines are added
// to nginx's configuration.
func NewZones(t testing.TB, lines string, sites ...string) *Zones {
	t.Helper()
	z := &Zones{WAN: NewWAN(t, sites...), dir: t.TempDir(), Web: Nginx(t, lines)}
	db, err := url.Parse(MariaDB(t))
	check(t, err)
	z.DSN = db.String()
	db.Host = z.Site(0).Expose(t, db.Host)
	z.url = db.String()
	z.Web.URL = "http://" + z.Site(0).Expose(t, z.Web.URL[len("http://"):])
	Run(t, nil, Binary(t), "cluster", "init", "--label", "test", "--dir", z.dir)
	return z
}

// Site returns a site by its position in the arguments of NewZones.
func (z *Zones) Site(i int) *Site { return z.sites[i] }

// KeystoneSettings makes a Keystone available at the first site and returns the settings for
// StartMember.
func (z *Zones) KeystoneSettings(t testing.TB, k *KeystoneServer) []string {
	t.Helper()
	at := z.Site(0).Expose(t, strings.TrimSuffix(strings.TrimPrefix(k.URL, "http://"), "/v3"))
	return []string{"auth.mode=keystone", "auth.keystone.auth_url=http://" + at + "/v3", "auth.keystone.interface=", "auth.keystone.username=glance", "auth.keystone.password=glancepw"}
}

// StartMember starts a node at a site, with a shared folder and the web server as stores. join is the gossip address of
// another node. If it is "", the node finds the others in the database.
func (z *Zones) StartMember(t testing.TB, at *Site, name, join string, more ...string) *Node {
	t.Helper()
	sets := []string{
		"stores.main.type=file", "stores.main.path=" + z.dir + "/images", "stores.main.shared=true",
		"stores.web.type=http", "import.allowed_ports=[]",
		fmt.Sprintf("stores.web.allowed_hosts=[%s]", z.sites[0].IP), "api.show_multiple_locations=true",
	}
	if join != "" {
		sets = append(sets, "cluster.join=["+join+"]")
	}
	n := z.NewMember(t, Binary(t), at, name, append(sets, more...)...)
	n.Start()
	return n
}

// NewMember prepares a node at a site, with its certificate. Its stores are those of more.
func (z *Zones) NewMember(t testing.TB, binary string, at *Site, name string, more ...string) *Node {
	t.Helper()
	own := t.TempDir()
	keys, err := os.ReadFile(filepath.Join(z.dir, "gossip.keys"))
	check(t, err)
	writeFile(t, filepath.Join(own, "keys"), string(keys))
	sets := []string{
		"listen.peer=" + at.NewAddress(), "listen.gossip=" + at.NewAddress(), "node.name=" + name, "node.zone=" + at.Name, "cluster.label=test", "registry.url=" + z.url,
		"cluster.keyring_file=" + own + "/keys", "cluster.tls.ca=" + own + "/ca.pem", "cluster.tls.cert=" + own + "/cert.pem", "cluster.tls.key=" + own + "/key.pem",
	}
	n := at.NewGlimpse(t, append(sets, more...)...)
	n.SetBinary(binary)
	n.file = filepath.Join(own, "glimpse.yaml")
	writeFile(t, n.file, "{stores: {}, cache: {memory: {size: 256MiB}}}") // only a file removes the default store
	Run(t, nil, binary, append([]string{"cluster", "cert", "--ca", z.dir + "/ca.pem", "--ca-key", z.dir + "/ca-key.pem"}, n.Args()...)...)
	return n
}
