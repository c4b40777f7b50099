package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"glimpse/cluster/ca"
	"glimpse/cluster/membership"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/ops/opsapi"

	"github.com/google/renameio/v2"
)

type clusterCmd struct {
	Init   clusterInitCmd   `cmd:"" help:"Create the CA and the first gossip key of a cluster."`
	Invite clusterInviteCmd `cmd:"" help:"Write a file for each new node, with its configuration, its certificate and all other secrets."`
	Join   clusterJoinCmd   `cmd:"" help:"Make this machine a node of a cluster, with a file of cluster invite."`
	Cert   clusterCertCmd   `cmd:"" help:"Create or renew the certificate of this node."`
	Renew  clusterRenewCmd  `cmd:"" help:"Renew the certificates of running nodes, from the machine with the key of the CA."`
	Key    clusterKeyCmd    `cmd:"" help:"List or change the gossip keys of a running node."`
	Status clusterStatusCmd `cmd:"" help:"Show running and missed nodes, their problems and cache statistics."`
	Drain  clusterDrainCmd  `cmd:"" help:"Drain a node: move its cached data to other nodes, then stop it."`
	Forget clusterForgetCmd `cmd:"" help:"End the alarm for missed nodes that are gone for good."`

	RetryDirect directRetryCmd `cmd:"" help:"Redirect clients again to nodes that they did not reach or trust."`
}

const (
	caLife   = 10 * 365 * 24 * time.Hour
	certLife = 365 * 24 * time.Hour
)

type clusterInitCmd struct {
	Label string `required:"" placeholder:"NAME" help:"Name of the cluster, as in cluster.label."`
	Dir   string `default:"." help:"Folder for ca.pem, ca-key.pem and gossip.keys."`
}

// Run never overwrites existing files.
func (c clusterInitCmd) Run(out io.Writer) error {
	pair, err := ca.CreateAuthority(c.Label, time.Now(), caLife)
	if err != nil {
		return err
	}
	dir, err := filepath.Abs(c.Dir)
	if err != nil {
		return err
	}
	for _, name := range []string{"ca.pem", "ca-key.pem", "gossip.keys"} {
		switch _, err := os.Lstat(filepath.Join(dir, name)); {
		case err == nil:
			return fmt.Errorf("%s exists already; no file was written", filepath.Join(c.Dir, name))
		case !errors.Is(err, fs.ErrNotExist):
			return err
		}
	}
	err = createFilesAs(findOwner(dir), func() error { // the folder can be that of a node, which never needs the key of the CA
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		return errors.Join(renameio.WriteFile(filepath.Join(dir, "ca.pem"), pair.Cert, 0o644),
			//mutate:replace TestOnlyTheOwnerReadsSecretsOfNewCluster 0o600 => 0o644
			renameio.WriteFile(filepath.Join(dir, "gossip.keys"), []byte(membership.NewKey()+"\n"), 0o600))
	})
	if err != nil {
		return err
	}
	//mutate:replace TestOnlyTheOwnerReadsSecretsOfNewCluster 0o600 => 0o644
	if err := renameio.WriteFile(filepath.Join(dir, "ca-key.pem"), pair.Key, 0o600); err != nil {
		return err
	}
	if !strings.HasSuffix(c.Dir, ".") { // the sentence ends with another dot
		dir = c.Dir
	}
	fmt.Fprintf(out, "Created ca.pem, ca-key.pem and gossip.keys in %s.\n", dir)
	// Scripts may read standard output, so this advice goes to standard error.
	fmt.Fprintf(os.Stderr, `Keep ca-key.pem in a safe place. Next, write an invitation for each node. The key then stays on this machine:
  glimpse cluster invite NAME... --dir %s --config FILE

Only if you use no invitations, the nodes need the three files.
`, c.Dir)
	_, err = fmt.Fprintf(out, `Copy them to every node, and create the certificate of the node there:
  glimpse cluster cert --ca %[1]s/ca.pem --ca-key %[1]s/ca-key.pem --config FILE
Then delete ca-key.pem on the nodes, and keep one copy in a safe place: it signs the certificates of all nodes.
`, c.Dir)
	return err
}

type clusterCertCmd struct {
	configFlags
	Do    string `arg:"" optional:"" enum:"make,renew" default:"make" help:"make or renew; both do the same."`
	CA    string `required:"" name:"ca" type:"existingfile" placeholder:"FILE" help:"File ca.pem of the cluster."`
	CAKey string `required:"" name:"ca-key" type:"existingfile" placeholder:"FILE" help:"File ca-key.pem of the cluster."`
}

// Run writes the files that cluster.tls names. A running node reads them without a restart.
func (c clusterCertCmd) Run(out io.Writer) error {
	cfg, err := c.load()
	if err != nil {
		return err
	}
	t := cfg.Cluster.TLS
	if !cfg.IsClustered() || t.Cert == "" {
		return errors.New("set cluster.label and cluster.tls in the configuration first; the files are written to the paths in cluster.tls")
	}
	cert, err := os.ReadFile(c.CA)
	if err != nil {
		return err
	}
	key, err := os.ReadFile(c.CAKey)
	if err != nil {
		return err
	}
	return asNodeUser(cfg, func() error { return issueCertificate(out, cfg, ca.KeyPair{Cert: cert, Key: key}) })
}

// issueCertificate writes a new certificate for the node, which the CA signs.
func issueCertificate(out io.Writer, cfg config.Config, signer ca.KeyPair) error {
	// The file of the CA can also contain its key, and all users can read the copy.
	t, cert := cfg.Cluster.TLS, ca.OnlyCertificates(signer.Cert)
	authority, err := ca.LoadAuthority(signer)
	if err != nil {
		return err
	}
	id, err := datadir.EnsureID(cfg.DataDir)
	if err != nil {
		return err
	}
	pair, err := authority.Issue(cfg.Cluster.Label, id, time.Now(), certLife)
	if err != nil {
		return err
	}
	for _, file := range []string{t.CA, t.Cert, t.Key} {
		if err := os.MkdirAll(filepath.Dir(file), 0o750); err != nil {
			return err
		}
	}
	// During a change of the CA, this file contains both. Only the operator can change it.
	switch now, err := os.ReadFile(t.CA); {
	case errors.Is(err, fs.ErrNotExist):
		//mutate:replace TestClusterCertCopiesNoKeyAndAddsNoCA []byte(cert) => signer.Cert
		if err := datadir.WriteNodeFile(t.CA, []byte(cert), 0o644); err != nil {
			return err
		}
	case err != nil:
		return err
	//mutate:false TestClusterCertCopiesNoKeyAndAddsNoCA
	case !strings.Contains(ca.OnlyCertificates(now), cert):
		return fmt.Errorf("%s does not contain this CA; add it to this file on all nodes first", t.CA)
	}
	// The key is written first. Until the certificate matches it, a node keeps the previous pair.
	//mutate:replace TestOnlyTheOwnerReadsSecretsOfNewCluster 0o600 => 0o644
	if err := errors.Join(datadir.WriteNodeFile(t.Key, pair.Key, 0o600), datadir.WriteNodeFile(t.Cert, pair.Cert, 0o644)); err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "created %[3]s and %[4]s for node %[1]s of cluster %[2]s, valid for %[5]d days\n", id, cfg.Cluster.Label, t.Cert, t.Key, int(certLife.Hours()/24))
	return err
}

type clusterKeyCmd struct {
	opsFlags
	Do  string `arg:"" enum:"list,new,add,use,remove" help:"list, add, use or remove a key of the node; new prints a new key."`
	Key string `arg:"" optional:"" help:"Gossip key, or - to read it from standard input."`
}

// Run changes the keys of one node. To replace the key of a cluster, add the new key on
// every node, then use it on every node, then remove the old key on every node.
func (c clusterKeyCmd) Run(ctx context.Context, in *os.File, out io.Writer) error {
	if c.Do == "new" {
		_, err := fmt.Fprintln(out, membership.NewKey())
		return err
	}
	key := c.Key
	if key == "-" {
		b, err := io.ReadAll(io.LimitReader(in, 1<<10))
		if err != nil {
			return err
		}
		key = strings.TrimSpace(string(b))
	}
	return c.withNode(ctx, func(ctx context.Context, n *opsapi.Client) error {
		keys, err := n.ChangeKeys(ctx, c.Do, key)
		for i, k := range keys {
			if i == 0 {
				k += " (in use)"
			}
			fmt.Fprintln(out, k)
		}
		return err
	})
}

func mebibytes(n int64) string { return fmt.Sprintf("%dMiB", n>>20) }

type clusterDrainCmd struct {
	opsFlags
	Node   string        `arg:"" optional:"" help:"Name or id of the node. The command fails if it reaches another node; see --at."`
	Within time.Duration `default:"1h" help:"Maximum time for moving the data. The node stops after this time in any case."`
	Force  bool          `help:"Also drain a node whose own file store has the only copy of images. They are unavailable until it runs again."`
}

// Run starts the drain and does not wait for its end.
func (c clusterDrainCmd) Run(ctx context.Context, out io.Writer) error {
	return c.withNode(ctx, func(ctx context.Context, n *opsapi.Client) error {
		//mutate:replace cmd/tests/compat.TestBehaviourMatchesLastRelease/cluster c.Force => true
		r, err := n.Drain(ctx, c.Node, c.Within, c.Force)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintln(out, "draining: the node moves its cached data to other nodes and then stops; glimpse cluster status shows the progress")
		// Scripts may read standard output, so this advice goes to standard error.
		fmt.Fprintln(os.Stderr, "the node returns at its next start. To retire it for good, see docs/changing-nodes.md")
		if err == nil && len(r.OwnStores) > 0 {
			_, err = fmt.Fprintf(out, "images that are only in this node's own stores (%s) are unavailable until it runs again; glimpse store copy copies them to another store\n", strings.Join(r.OwnStores, ", "))
		}
		return err
	})
}
