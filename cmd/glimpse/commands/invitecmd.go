package commands

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/setup/invitation"
	"glimpse/registry/base/usertext"
)

// maxInvitationLife limits the time in which a forgotten file can become a node.
const maxInvitationLife = 30 * 24 * time.Hour

type clusterInviteCmd struct {
	Names   []string      `arg:"" name:"name" help:"Names of the new nodes. Each one gets a file NAME.invitation."`
	Config  string        `help:"Configuration of a node or from glimpse adopt, or - for standard input. The default of an installed glimpse is /etc/glimpse/glimpse.yaml." type:"existingfile" env:"GLIMPSE_CONFIG" placeholder:"FILE"`
	Dir     string        `default:"." help:"Folder with the files of glimpse cluster init."`
	Zone    string        `help:"Zone of the new nodes (default: that of the configuration). They get no stores of other zones." placeholder:"ZONE"`
	Set     []string      `help:"Set a key for the new nodes, for example --set node.role=client." sep:"none" placeholder:"KEY=VALUE"`
	Folder  string        `default:"." help:"Folder for the invitations."`
	Expires time.Duration `default:"24h" help:"Time after which glimpse cluster join refuses the files; at most 720h."`
	ID      string        `name:"id" help:"Id that the node keeps, because it has already run with this database." placeholder:"ID"`
	TLS     string        `name:"tls" help:"Certificate and key for HTTPS in one file, or - for standard input. join writes them to the paths in listen.tls." type:"existingfile" placeholder:"FILE"`
}

// withZone returns sets after the key of a flag --zone.
func withZone(zone string, sets []string) []string {
	if zone == "" {
		return sets
	}
	return append([]string{"node.zone=" + zone}, sets...)
}

// Run writes no file unless it can make all invitations.
func (c clusterInviteCmd) Run(out io.Writer) error {
	switch {
	//mutate:false TestInviteRefusesUnsafeRequests
	case c.Expires <= 0 || c.Expires > maxInvitationLife:
		return imageapi.Errorf(imageapi.Usage, "--expires must be more than 0s, and at most 720h")
	//mutate:false TestInviteRefusesUnsafeRequests
	case (c.ID != "" || c.TLS != "") && len(c.Names) > 1:
		return imageapi.Errorf(imageapi.Usage,
			"--id and --tls are for one node: invite the others with another command")
	case len(slices.Compact(slices.Sorted(slices.Values(c.Names)))) < len(c.Names):
		return imageapi.Errorf(imageapi.Usage, "each node needs another name")
	}
	source, err := configFlags{Config: c.Config}.load()
	if err != nil {
		return err
	}
	r := invitation.Request{
		Source: source, Environ: environ(), CADir: c.Dir, ID: c.ID, Sets: withZone(c.Zone, c.Set),
		Now: time.Now(), Life: c.Expires, CertLife: certLife, HTTPSFile: c.TLS,
	}
	var v *invitation.Invitation
	var notes []string
	files := make([][]byte, len(c.Names))
	for i, name := range c.Names {
		r.Name = name
		if v, notes, err = invitation.Make(r); err != nil {
			return err
		}
		if files[i], err = v.Encode(); err != nil {
			return err
		}
	}
	//mutate:false TestInviteNoticesTrialOutsideOfTheFile
	if !v.Trial && datadir.RanAsTrial(source) {
		return fmt.Errorf("the node in %s last ran as a trial with this database: add --set trial=true. "+
			"If the trial is over and this is the real database, restart the node without the setting first", source.DataDir)
	}
	for i, name := range c.Names {
		file := filepath.Join(c.Folder, name+".invitation")
		//mutate:replace TestInvitedNodeGetsPrivateFiles 0o600 => 0o644
		if err := datadir.WriteNodeFile(file, files[i], 0o600); err != nil {
			return err
		}
		fmt.Fprintln(out, "wrote", file)
	}
	if v.Trial {
		notes = append(notes, "the nodes are a trial: they never remove or replace stored data")
	}
	for _, note := range notes {
		fmt.Fprintln(out, "note:", usertext.Line(note))
	}
	hint := c.Names[0] + ".invitation"
	if !v.Trial && len(foldersOutside(source.DataDir, listFolders(source))) > 0 {
		hint += " --grant-access"
	}
	_, err = fmt.Fprintf(out, `Each file contains passwords and keys of the cluster %s, serves one node, and expires at %s.
Move it to its machine, keep no copy, and run there:
  glimpse cluster join %s
`, v.Cluster, v.Expires.Format("2006-01-02 15:04 MST"), hint)
	return err
}
