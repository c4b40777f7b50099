package invitation

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/config/policyfiles"
	"glimpse/cmd/glimpse/node/storage"
)

// Installer writes the files of an invitation to a machine.
type Installer struct {
	Machine
	Environ []string
	// Update says that the machine is a node already. The other two are the flags of "glimpse cluster join".
	Update, Force, Connect bool

	// Accept can refuse a configuration before any change. Test examines the machine and the servers before an update.
	Accept, Test func(config.Config) error
	// WriteSecret writes a file that only root and the node can read.
	WriteSecret func(file string, text []byte, replace bool) error
	// AsNodeUser calls a function whose new files must belong to the user of the node.
	AsNodeUser func(config.Config, func() error) error
}

// Install writes all files of the node. The files of the invitation first go to a temporary folder, because the
// check of the configuration and the connection to the database need them.
func (j Installer) Install(ctx context.Context, v *Invitation) (c config.Config, err error) {
	dir := filepath.Dir(j.File)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return c, err
	}
	m := j.Machine
	if len(v.Sources) > 0 && len(v.Files) > 0 {
		sources, _ := json.Marshal(v.Sources) // only texts
		v.Files[policyfiles.SourcesFile] = string(sources)
	}
	staged, err := os.MkdirTemp(dir, ".join-")
	if err != nil {
		return c, err
	}
	defer os.RemoveAll(staged)
	if err := j.writeFiles(staged, v.Files); err != nil {
		return c, err
	}
	m.Folder = staged
	if _, c, err = v.Configure(m); err != nil {
		return c, err
	}
	//mutate:replace cmd/glimpse/commands.TestTrialGetsNoAccess j.Accept(c) => error(nil)
	if err := j.Accept(c); err != nil {
		return c, err
	}
	if err := j.checkFormerNode(c, v.ID); err != nil {
		return c, err
	}
	if err := j.checkFormerHTTPS(c, v); err != nil {
		return c, err
	}
	//mutate:false cmd/glimpse/commands.TestWrongUpdateChangesNothing
	if j.Update {
		if err := j.prepareUpdate(ctx, c, v); err != nil {
			return c, fmt.Errorf("nothing was changed: %w", err)
		}
	}
	err = j.AsNodeUser(c, func() error {
		if err := os.MkdirAll(c.DataDir, 0o750); err != nil {
			return fmt.Errorf("data_dir: %w", err)
		}
		if j.Connect && c.Registry.Upstream == "" {
			//mutate:replace cmd/glimpse/commands.TestInvitationServesOneNode useInvitation(ctx, c, v) => error(nil)
			if err := useInvitation(ctx, c, v); err != nil {
				return err
			}
		}
		return writeCredentials(c, v)
	})
	if err != nil {
		return c, err
	}
	if len(v.Files) > 0 {
		m.Folder = j.Folder
		err := errors.Join(os.RemoveAll(m.Folder), os.Chmod(staged, 0o755), os.Rename(staged, m.Folder))
		if err != nil {
			return c, err
		}
	}
	text, c, err := v.Configure(m)
	if err != nil {
		return c, err
	}
	if v.HTTPS != "" {
		for _, file := range slices.Compact([]string{c.Listen.TLS.Key, c.Listen.TLS.Cert}) {
			if err := j.WriteSecret(file, []byte(v.HTTPS), true); err != nil {
				return c, fmt.Errorf("listen.tls: %w", err)
			}
		}
	}
	return c, j.WriteSecret(j.File, text, j.Force || j.Update)
}

// writeFiles gives the files the permissions of the configuration, because some of them contain passwords.
func (j Installer) writeFiles(folder string, files map[string]string) error {
	for name, content := range files {
		inner, base := filepath.Split(name)
		if err := os.MkdirAll(filepath.Join(folder, inner), 0o755); err != nil {
			return err
		}
		for p := filepath.Clean(inner); p != "."; p = filepath.Dir(p) { // the umask of root must not lock the node out
			if err := os.Chmod(filepath.Join(folder, p), 0o755); err != nil {
				return err
			}
		}
		if base == "" {
			continue
		}
		file := filepath.Join(folder, name)
		//mutate:replace cmd/glimpse/commands.TestInvitedNodeGetsPrivateFiles j.WriteSecret(file, []byte(content), true) => os.WriteFile(file, []byte(content), 0o644)
		if err := j.WriteSecret(file, []byte(content), true); err != nil {
			return err
		}
	}
	return nil
}

// checkFormerHTTPS protects a certificate and a key that the machine has already. Another program may use them.
func (j Installer) checkFormerHTTPS(c config.Config, v *Invitation) error {
	if v.HTTPS == "" || j.Force || j.Update {
		return nil
	}
	for _, file := range []string{c.Listen.TLS.Key, c.Listen.TLS.Cert} {
		if former, err := os.ReadFile(file); err == nil && string(former) != v.HTTPS {
			return imageapi.Errorf(imageapi.Usage, "listen.tls: %s exists: replace it with --force", file)
		}
	}
	return nil
}

// checkFormerNode protects the id of a member, and of a node that has used this database: the images in its own folders
// belong to that id. The node that the package starts has neither.
func (j Installer) checkFormerNode(c config.Config, invited string) error {
	id, err := datadir.ReadID(c.DataDir)
	if err != nil || id == "" || id == invited {
		return err
	}
	former, err := config.Load(j.File, j.Environ, nil)
	_, certErr := os.Stat(c.Cluster.TLS.Cert)
	isInUse := err == nil && former.DataDir == c.DataDir &&
		(former.IsClustered() || datadir.NameDatabase(former) == datadir.NameDatabase(c))
	//mutate:false cmd/glimpse/commands.TestJoinKeepsWhatTheMachineHas
	if isInUse || certErr == nil {
		return fmt.Errorf("%[1]s belongs to the node %[2]s. To keep this node, invite it with --id %[2]s. "+
			"To replace it, stop it and delete %[3]s", c.DataDir, id, datadir.IDFile(c.DataDir))
	}
	return nil
}

// useInvitation lets only one data_dir use an invitation. Two nodes with one id would take each other's place.
func useInvitation(ctx context.Context, c config.Config, v *Invitation) error {
	file := filepath.Join(c.DataDir, "join-mark")
	mark, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		mark = []byte(rand.Text())
		err = datadir.WriteNodeFile(file, mark, 0o640)
	}
	if err != nil {
		return err
	}
	first, err := storage.RecordInvitation(ctx, c, v.Serial, string(mark))
	if err != nil {
		return imageapi.Errorf(imageapi.Unreachable,
			"registry.url: %v. Repeat the command when this machine can use the database", err)
	}
	//mutate:false cmd/glimpse/commands.TestInvitationServesOneNode
	if first != string(mark) {
		return fmt.Errorf("another machine has already joined as %s with this invitation: "+
			"delete the file, and invite this node", v.Name)
	}
	return nil
}

// writeCredentials writes the id first, so that checkFormerNode accepts a repetition.
func writeCredentials(c config.Config, v *Invitation) error {
	t := c.Cluster.TLS
	for _, f := range []struct {
		path, content string
		mode          fs.FileMode
	}{
		{datadir.IDFile(c.DataDir), v.ID + "\n", 0o640},
		{t.CA, v.CA, 0o644},
		//mutate:replace cmd/glimpse/commands.TestInvitedNodeGetsPrivateFiles 0o600 => 0o644
		{t.Key, v.Key, 0o600},
		{t.Cert, v.Cert, 0o644},
		//mutate:replace cmd/glimpse/commands.TestInvitedNodeGetsPrivateFiles 0o600 => 0o644
		{c.Cluster.KeyringFile, v.GossipKeys, 0o600},
	} {
		if err := datadir.WriteNodeFile(f.path, []byte(f.content), f.mode); err != nil {
			return err
		}
	}
	return nil
}
