package invitation

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"

	"glimpse/cmd/glimpse/config"
)

// Machine describes the place of the new node.
type Machine struct {
	File     string         // path of the configuration file
	Folder   string         // absolute path of the folder with the files of the invitation
	Address  netip.Addr     // for all listeners; invalid: that in the network of the inviting machine
	Networks []netip.Prefix // the addresses of the machine
	Sets     []string       // key=value
}

// putCredentialPaths names the files in data_dir, because the node must replace its gossip keys.
func putCredentialPaths(d *config.Document, dataDir string) {
	d.Put("cluster.keyring_file", filepath.Join(dataDir, "gossip.keys"))
	d.Put("cluster.tls.ca", filepath.Join(dataDir, "ca.pem"))
	d.Put("cluster.tls.cert", filepath.Join(dataDir, "node.pem"))
	d.Put("cluster.tls.key", filepath.Join(dataDir, "node-key.pem"))
}

// Configure returns the text of the node's configuration, and its content. The files must be in m.Folder.
func (v *Invitation) Configure(m Machine) (text []byte, c config.Config, err error) {
	d, err := config.NewDocument([]byte(v.Config), nil)
	if err != nil {
		return nil, c, fmt.Errorf("the invitation needs the version of Glimpse that wrote it: %w", err)
	}
	invited := d.Text("node.zone")
	if err := d.Apply(m.Sets); err != nil {
		return nil, c, err
	}
	zone := d.Text("node.zone")
	//mutate:false TestInvitationHasOnlyStoresOfItsZone
	//mutate:false TestStoreTravelsWithItsCAAndStaysInItsZone
	if zone != invited && (slices.Contains(v.StoreZones, zone) || slices.Contains(v.StoreZones, invited)) {
		return nil, c, fmt.Errorf("the invitation has the stores for the zone %q: run glimpse cluster invite with --zone %q", invited, zone)
	}
	dataDir, err := filepath.Abs(d.Text("data_dir"))
	if err != nil {
		return nil, c, err
	}
	d.Put("data_dir", dataDir)
	putCredentialPaths(d, dataDir)
	placeFiles(d, m.Folder)
	if err := m.moveListeners(d); err != nil {
		return nil, c, err
	}
	if text, err = d.YAML(); err != nil {
		return nil, c, err
	}
	text = append([]byte("# Written by `glimpse cluster join`. docs/keys.md describes all keys.\n\n"), text...)
	if c, err = config.Parse(text, m.File); err != nil {
		return nil, c, err
	}
	//mutate:false TestTrialCannotBeLeft
	if v.Trial && !c.Trial {
		return nil, c, errTrial
	}
	//mutate:false TestInvitedNodeHasCertificateOnlyForItsCluster
	if c.Cluster.Label != v.Cluster {
		return nil, c, fmt.Errorf("cluster.label: the certificate of the invitation is for the cluster %s", v.Cluster)
	}
	return text, c, nil
}

// moveListeners replaces the addresses of the inviting machine. No listener moves from loopback to a network, and none
// from one address to all.
func (m Machine) moveListeners(d *config.Document) error {
	defaults := config.Default().Listen
	for key, standard := range map[string]string{
		"listen.api": defaults.API, "listen.ops": defaults.Ops, "listen.peer": defaults.Peer, "listen.gossip": defaults.Gossip,
		"listen.tls.address": "", "listen.monitoring": "",
	} {
		address := d.Text(key)
		address = cmp.Or(address, standard)
		host, port, err := net.SplitHostPort(address)
		//mutate:replace TestListenersMoveToTheNewMachine !m.Address.IsLoopback() => false
		if err != nil || host == "unix" || isSet(m.Sets, key) || config.IsLoopback(address) && !m.Address.IsLoopback() {
			continue
		}
		own := m.Address
		if !own.IsValid() {
			ip, _ := netip.ParseAddr(host) // no network contains a name
			if host == "" || ip.IsUnspecified() {
				continue
			}
			if own = m.findAddressBeside(ip); !own.IsValid() {
				return fmt.Errorf("%s: this machine has no address in the network of %s: name its address with --address", key, host)
			}
		}
		d.Put(key, net.JoinHostPort(own.String(), port))
	}
	return nil
}

// findAddressBeside returns ip if the machine has it, or else the machine's first address in the same network.
func (m Machine) findAddressBeside(ip netip.Addr) netip.Addr {
	if slices.ContainsFunc(m.Networks, func(p netip.Prefix) bool { return p.Addr() == ip }) {
		return ip
	}
	if i := slices.IndexFunc(m.Networks, func(p netip.Prefix) bool { return p.Contains(ip) }); i >= 0 {
		return m.Networks[i].Addr()
	}
	return netip.Addr{}
}
