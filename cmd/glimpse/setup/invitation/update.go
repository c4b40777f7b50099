package invitation

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"

	"golang.org/x/sys/unix"
)

// prepareUpdate tests the new configuration and certificates without touching the files of the node. It puts the node's
// gossip keys and CAs into the invitation: they may have changed since "cluster init", and the other nodes rely
// on them.
func (j Installer) prepareUpdate(ctx context.Context, c config.Config, v *Invitation) error {
	if former, err := config.Load(j.File, nil, nil); err == nil { // an update also repairs a broken file
		//mutate:false cmd/glimpse/commands.TestWrongUpdateChangesNothing
		if change := findIdentityChange(former, c); change != "" && !j.Force {
			return imageapi.Errorf(imageapi.Usage,
				"this is the node %s, and the invitation %s. If you want that, add --force",
				former.NodeName(), change)
		}
		if err := checkNewPorts(ctx, former, c); err != nil {
			return err
		}
	}
	for file, content := range map[string]*string{c.Cluster.KeyringFile: &v.GossipKeys, c.Cluster.TLS.CA: &v.CA} {
		//mutate:false cmd/glimpse/commands.TestUpdateKeepsIDAndKeysOfCluster
		if text, err := os.ReadFile(file); err == nil {
			*content = string(text)
		}
	}
	dir, err := os.MkdirTemp(filepath.Dir(j.File), ".join-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	files := map[string]string{
		"ca.pem": v.CA, "node.pem": v.Cert + v.Key, "gossip.keys": v.GossipKeys, "tls.pem": v.HTTPS,
	}
	if err := j.writeFiles(dir, files); err != nil {
		return err
	}
	t := &c.Cluster.TLS
	t.CA, t.Cert, t.Key, c.Cluster.KeyringFile = dir+"/ca.pem", dir+"/node.pem", dir+"/node.pem", dir+"/gossip.keys"
	if v.HTTPS != "" {
		// Install writes these files late, when it has replaced others.
		for _, file := range []string{c.Listen.TLS.Cert, c.Listen.TLS.Key} {
			if err := unix.Access(filepath.Dir(file), unix.W_OK); err != nil {
				return fmt.Errorf("listen.tls: the folder of %s: %w", file, err)
			}
		}
		c.Listen.TLS.Cert, c.Listen.TLS.Key = dir+"/tls.pem", dir+"/tls.pem"
	}
	return j.Test(c)
}

// findIdentityChange names a change that passes all tests, and yet cuts the node off from its cluster or its images.
// Its usual cause is an invitation for another machine or cloud.
func findIdentityChange(former, c config.Config) string {
	switch {
	case former.NodeName() != c.NodeName():
		return "changes node.name"
	case former.Cluster.Label != c.Cluster.Label:
		return "changes cluster.label"
	case former.DataDir != c.DataDir:
		return "changes data_dir"
	case datadir.NameDatabase(former) != datadir.NameDatabase(c):
		return "changes the address in registry.url"
	case former.Trial != c.Trial:
		return "changes the key trial"
	case former.API.MetadataEncryptionKey != c.API.MetadataEncryptionKey:
		return "changes api.metadata_encryption_key"
	}
	for id := range former.Stores {
		if c.Stores[id] == nil {
			return "lacks the store " + id
		}
	}
	return ""
}

// checkNewPorts completes node.Check, which assumes that a running node is the owner of each busy port.
func checkNewPorts(ctx context.Context, former, c config.Config) error {
	for _, l := range c.Listeners() {
		_, port, _ := net.SplitHostPort(l.Address)
		hasPort := func(f config.Listener) bool { return strings.HasSuffix(f.Address, ":"+port) }
		if slices.ContainsFunc(former.Listeners(), hasPort) {
			continue
		}
		ln, err := new(net.ListenConfig).Listen(ctx, "tcp", l.Address)
		if err != nil {
			return fmt.Errorf("%s: %w", l.Key, err)
		}
		_ = ln.Close()
	}
	return nil
}
