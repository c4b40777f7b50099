package invitation

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
	"uuid"

	"glimpse/backends/open"
	"glimpse/cluster/ca"
	"glimpse/cluster/membership"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry/base/pemfile"
)

// Request describes a new node.
type Request struct {
	Source  config.Config // of a node, or from "glimpse adopt"
	Environ []string      // with which Source was loaded
	CADir   string        // the folder of "glimpse cluster init"

	Name string
	ID   string   // "": a new one
	Sets []string // key=value, only for the new node
	// HTTPSFile has the certificate and the key for listen.tls of the new node. "": its machine has the files.
	HTTPSFile string

	Now            time.Time
	Life, CertLife time.Duration
}

var errTrial = errors.New("trial: the database belongs to a trial, and a node without this setting would delete the data of the " +
	"original. For the real cluster, run glimpse adopt without a trial, and invite the nodes again")

// validName matches names that are also names of files.
var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,252}$`)

// maker builds one invitation.
type maker struct {
	Request
	*config.Document
	authority *ca.Authority
	result    *Invitation
	notes     []string
	leftOut   []open.Config // the stores of other zones
}

// Make returns an invitation, and notes for the operator, which contain no secrets.
func Make(r Request) (_ *Invitation, notes []string, err error) {
	if !validName.MatchString(r.Name) {
		return nil, nil, fmt.Errorf("%.80q is no name for a node: use letters, digits and - _ .", r.Name)
	}
	id, err := uuid.Parse(cmp.Or(r.ID, uuid.New().String()))
	if err != nil {
		return nil, nil, errors.New("--id must be the content of the file node-id in the data_dir of the node")
	}
	if r.Source.File == "" {
		return nil, nil, errors.New("name the configuration of a node, or the result of glimpse adopt, with --config")
	}
	text, err := os.ReadFile(r.Source.File)
	if err != nil {
		return nil, nil, err
	}
	m := &maker{Request: r, result: &Invitation{Name: r.Name, ID: id.String(), Files: map[string]string{}}}
	m.result.Expires = r.Now.Add(r.Life).UTC()
	if m.Document, err = config.NewDocument(text, r.Environ); err != nil {
		return nil, nil, err
	}
	if err := m.addCredentials(); err != nil {
		return nil, nil, err
	}
	c, err := m.adaptKeys()
	if err != nil {
		return nil, nil, err
	}
	if r.HTTPSFile != "" {
		if err := m.addHTTPS(c); err != nil {
			return nil, nil, fmt.Errorf("--tls: %w", err)
		}
	}
	stores, err := m.selectStores(c)
	if err != nil {
		return nil, nil, err
	}
	if err := m.addFiles(c, stores); err != nil {
		return nil, nil, err
	}
	if err := m.selectAccounts(stores); err != nil {
		return nil, nil, err
	}
	text, err = m.YAML()
	m.result.Config = string(text)
	return m.result, m.notes, err
}

func (m *maker) note(format string, args ...any) {
	m.notes = append(m.notes, fmt.Sprintf(format, args...))
}

// isSet reports whether the operator has set a key in sets.
func isSet(sets []string, key string) bool {
	return slices.ContainsFunc(sets, func(s string) bool { return strings.HasPrefix(s, key+"=") })
}

// addCredentials adds the certificate and the gossip keys. The files of a member come before those beside the CA, because
// they contain the changes of keys and CAs since the cluster was created.
func (m *maker) addCredentials() error {
	cluster, v := m.Source.Cluster, m.result
	//mutate:false TestInvitationNeedsUsableCredentials
	if m.Source.IsClustered() && (cluster.TLS.CA == "" || cluster.KeyringFile == "") {
		return errors.New("the cluster lacks cluster.tls or cluster.keyring_file, so its nodes can't talk to an invited node")
	}
	cert, certErr := os.ReadFile(filepath.Join(m.CADir, "ca.pem"))
	key, keyErr := os.ReadFile(filepath.Join(m.CADir, "ca-key.pem"))
	if err := cmp.Or(certErr, keyErr); err != nil {
		return fmt.Errorf("%w; name the folder of glimpse cluster init with --dir", err)
	}
	authority, err := ca.LoadAuthority(ca.KeyPair{Cert: cert, Key: key})
	if err != nil {
		return err
	}
	m.authority = authority
	if v.Cluster = cmp.Or(cluster.Label, authority.Label()); v.Cluster == "" {
		return errors.New("cluster.label: set it in the configuration, because glimpse cluster init has not created this CA")
	}
	pair, err := authority.Issue(v.Cluster, v.ID, m.Now, m.CertLife)
	if err != nil {
		return err
	}
	trusted, err := os.ReadFile(cluster.TLS.CA)
	if errors.Is(err, fs.ErrNotExist) {
		trusted = cert
	} else if err != nil {
		return err
	}
	v.CA, v.Cert, v.Key = ca.OnlyCertificates(trusted), string(pair.Cert), string(pair.Key)
	//mutate:false TestMemberInvitesWithItsPresentKeys
	if !strings.Contains(v.CA, ca.OnlyCertificates(cert)) {
		return fmt.Errorf("%s does not contain the CA in %s, so the cluster would refuse the node", cluster.TLS.CA, m.CADir)
	}
	keyring := cluster.KeyringFile
	//mutate:true TestMemberInvitesWithItsPresentKeys
	if _, err := os.Stat(keyring); errors.Is(err, fs.ErrNotExist) {
		keyring = filepath.Join(m.CADir, "gossip.keys")
	}
	if err := membership.CheckKeyFile(keyring); err != nil {
		return err
	}
	keys, err := os.ReadFile(keyring)
	v.GossipKeys = string(bytes.TrimSpace(keys)) + "\n"
	return err
}

// addHTTPS refuses a file with which the node could serve no client.
func (m *maker) addHTTPS(c config.Config) error {
	text, err := os.ReadFile(m.HTTPSFile)
	if err != nil {
		return err
	}
	switch pair, err := pemfile.KeyPair(text, text); {
	case err != nil:
		return err
	case m.Now.After(pair.Leaf.NotAfter):
		return errors.New("the certificate has expired")
	case c.Listen.TLS.Address == "":
		return errors.New("the configuration needs listen.tls")
	//mutate:false cmd/glimpse/commands.TestInviteRefusesWrongCertificateForHTTPS
	case m.authority.IsKeyIn(text):
		return errors.New("the file contains the key of the CA, which must stay on this machine")
	}
	m.result.HTTPS = string(text)
	return nil
}

// adaptKeys replaces the keys of the inviting machine, and returns the result with the paths of this machine.
func (m *maker) adaptKeys() (config.Config, error) {
	source := m.Source
	m.Delete("cluster.advertise")
	if !filepath.IsAbs(m.Text("data_dir")) {
		m.Put("data_dir", "/var/lib/glimpse")
	}
	if !source.IsClustered() {
		m.addClusterDefaults()
	}
	if err := m.Apply(m.Sets); err != nil {
		return config.Config{}, err
	}
	m.Put("node.name", m.Name)
	m.Put("cluster.label", m.result.Cluster)
	putCredentialPaths(m.Document, m.Text("data_dir"))
	if source.Cluster.Edge && m.Text("node.zone") != source.Node.Zone && !isSet(m.Sets, "cluster.edge") {
		return config.Config{}, errors.New("this configuration is for an edge zone, and the node is in another zone: " +
			"invite it on a node of its own zone, or of the centre")
	}
	text, err := m.YAML()
	if err != nil {
		return config.Config{}, err
	}
	c, err := config.Parse(text, source.File)
	if err != nil {
		return c, err
	}
	//mutate:false TestTrialCannotBeLeft
	if source.Trial && !c.Trial {
		return c, errTrial
	}
	m.result.Trial = c.Trial
	return c, m.chooseJoin(c)
}

// addClusterDefaults adds the keys that a single node lacks. Other nodes reach the node where its clients do.
func (m *maker) addClusterDefaults() {
	api := cmp.Or(m.Source.Listen.TLS.Address, m.Source.Listen.API)
	host, _, _ := net.SplitHostPort(api)
	if config.IsLoopback(api) {
		host = "0.0.0.0"
	}
	for _, key := range [][2]string{
		{"listen.peer", net.JoinHostPort(host, "9293")},
		{"listen.gossip", net.JoinHostPort(host, "7946")},
		{"limits.shutdown_delay", "15s"}, // a load balancer must notice the stop
	} {
		if !m.Has(key[0]) {
			m.Put(key[0], key[1])
		}
	}
}

// chooseJoin sets the addresses at which the node looks for others. With a database, the node needs none.
func (m *maker) chooseJoin(c config.Config) error {
	if isSet(m.Sets, "cluster.join") {
		return nil
	}
	if c.Cluster.Edge && c.Node.Zone != m.Source.Node.Zone {
		m.Delete("cluster.join") // an edge zone gossips only within itself
		return nil
	}
	if c.Registry.Upstream != "" && len(c.Cluster.Join) == 0 {
		return errors.New("in front of an Image service, no database lists the nodes: add --set 'cluster.join=[HOST:7946]'")
	}
	return nil
}

// selectStores removes the stores that the node does not open itself, and returns the others.
func (m *maker) selectStores(c config.Config) (map[string]open.Config, error) {
	kept := map[string]open.Config{}
	if c.Registry.Upstream != "" {
		m.Delete("stores")
		return kept, nil
	}
	var writable []string
	for _, id := range slices.Sorted(maps.Keys(c.Stores)) {
		s, err := c.DecodeStore(id)
		if err != nil {
			return nil, err
		}
		if s.Zone != "" && !slices.Contains(m.result.StoreZones, s.Zone) {
			m.result.StoreZones = append(m.result.StoreZones, s.Zone)
		}
		//mutate:false TestInvitationHasOnlyStoresOfItsZone
		if s.Zone != c.Node.Zone && (s.Zone != "" || c.Cluster.Edge) {
			m.Delete("stores." + id)
			m.leftOut = append(m.leftOut, s)
			m.note("the store %s is left out, because the nodes of another zone use it", id)
			continue
		}
		//mutate:false TestFolderOfSingleNodeNeedsDecision
		if s.IsNodeLocal() && !m.Source.IsClustered() && !isSet(m.Sets, "stores."+id+".shared") {
			return nil, fmt.Errorf("stores.%[1]s is not shared, so the other nodes would lack its images. If all nodes mount its folder, "+
				"add --set stores.%[1]s.shared=true. If each node has its own folder, add --set stores.%[1]s.shared=false", id)
		}
		kept[id] = s
		if !s.ReadOnly && !s.Traits().ReadOnly {
			writable = append(writable, id)
		}
	}
	if _, ok := kept[c.DefaultStore]; !ok && c.DefaultStore != "" {
		own := max(0, slices.IndexFunc(writable, func(id string) bool { return kept[id].Zone != "" }))
		id := append(writable, "")[own]
		m.Put("default_store", id)
		m.note("default_store is %q, because the node lacks the store %s", id, c.DefaultStore)
	}
	return kept, nil
}
