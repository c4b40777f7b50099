package commands

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"glimpse/backends/file"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/config/policyfiles"
	"glimpse/cmd/glimpse/node"
	"glimpse/cmd/glimpse/setup/adopt"
	"glimpse/cmd/glimpse/setup/invitation"
	"glimpse/registry/base/usertext"
)

type clusterJoinCmd struct {
	File    string     `arg:"" help:"File from glimpse cluster invite, or - for standard input. The command deletes the file."`
	Config  string     `default:"/etc/glimpse/glimpse.yaml" env:"GLIMPSE_CONFIG" help:"Where the command writes the configuration of the node."`
	Force   bool       `help:"Replace an existing configuration. The unchanged example of the package needs no flag."`
	Update  bool       `help:"If the machine is this node already, replace its configuration and certificates after all tests."`
	Zone    string     `help:"Zone of this node (default: that of the invitation)." placeholder:"ZONE"`
	Address netip.Addr `help:"Listen only on this address. Needed if the machine has several networks." placeholder:"IP"`
	Set     []string   `help:"Set a key of this node, for example --set cache.disk.size=500GiB." sep:"none" placeholder:"KEY=VALUE"`
	User    string     `default:"glimpse" help:"User of the node. Only root and its group can read the configuration." placeholder:"NAME"`
	Connect bool       `negatable:"" default:"true" help:"Record in the database that the invitation is used, and test the database, Keystone and the stores."`
	grantFlag
}

// packageExample is the configuration that the packages install. Tests change the path.
var packageExample = "/usr/share/glimpse/glimpse.yaml"

// earlierExamples are the SHA-256 hashes of the configurations of earlier packages. An upgrade leaves such a file in
// place.
var earlierExamples = []string{
	"b0b8d7cb4b492f6674f1670b6907671276c7f6d3cf6eae8902ce342b17520af4",
	"953dfa63c251ec79a2e0c95ac35b775195b3b022c489ab6ad45a31c485400bc4",
}

// isPackageExample reports whether a file contains nothing of the operator.
func isPackageExample(file string) bool {
	example, exampleErr := os.ReadFile(packageExample)
	text, err := os.ReadFile(file)
	isEarlier := slices.Contains(earlierExamples, fmt.Sprintf("%x", sha256.Sum256(text)))
	//mutate:replace TestJoinReplacesOnlyTheExampleOfThePackage bytes.Equal(text, example) => bytes.HasPrefix(text, example)
	return exampleErr == nil && err == nil && (isEarlier || bytes.Equal(text, example))
}

// Run replaces nothing before the invitation is accepted, and writes the configuration last. After a failure, the same
// invitation works again on the same machine.
func (j clusterJoinCmd) Run(parent context.Context, in *os.File, out io.Writer) error {
	ctx, cancel := context.WithTimeout(parent, adoptTimeout)
	defer cancel()
	text, err := readInput(j.File, in)
	if err != nil {
		return err
	}
	v, readErr := invitation.Decode(text, time.Now())
	if readErr != nil && !errors.Is(readErr, invitation.ErrExpired) {
		return readErr
	}
	if j.Config == "-" {
		return imageapi.Errorf(imageapi.Usage, "--config can't be standard output, because the configuration contains passwords")
	}
	if j.Config, err = filepath.Abs(j.Config); err != nil {
		return err
	}
	//mutate:false TestSameJoinAgainChangesNothing
	if !j.Force && !j.Update && j.hasJoined(v) {
		fmt.Fprintf(out, "this machine has already joined as %s with this invitation; nothing was changed\n", usertext.Line(v.Name))
		j.removeInvitation(out)
		return nil
	}
	if readErr != nil {
		return readErr
	}
	isExample := isPackageExample(j.Config)
	j.Force, j.Update = j.Force || isExample, j.Update && exists(j.Config) && !isExample
	//mutate:false TestJoinKeepsWhatTheMachineHas
	if _, err := os.Lstat(j.Config); err == nil && !j.Force && !j.Update {
		return imageapi.Errorf(imageapi.Usage, "%s exists: replace it with --force, "+
			"or name another file with --config. To change a node that has joined, use --update", j.Config)
	}
	former, formerErr := config.Load(j.Config, nil, nil)
	c, err := j.install(ctx, v, out)
	if err != nil {
		return err
	}
	if j.Update && formerErr == nil {
		printReplacedSettings(out, former, c)
	}
	fmt.Fprintf(out, "wrote %s for the node %s of the cluster %s, in the zone %q\n", j.Config, c.Node.Name, c.Cluster.Label, c.Node.Zone)
	if c.Trial {
		fmt.Fprintln(out, "the node is a trial: it never removes or replaces stored data")
	}
	for _, p := range policyfiles.Copies(c) {
		fmt.Fprintf(out, "the node reads the rules of %s from the copy %s. Changes of %s have no effect on it\n", p.Key, p.Path, usertext.Line(p.Source))
	}
	//mutate:delete TestInvitedNodeGetsPrivateFiles
	j.removeInvitation(out)
	if !j.Update { // an update has passed the tests already
		if problems := j.check(ctx, c, out); problems > 0 {
			return imageapi.Errorf(imageapi.Unreachable, "the node is set up. Before you start it, solve %s: "+
				"see the lists above. glimpse doctor tests the node again", pluralize(problems, "problem"))
		}
	}
	_, err = fmt.Fprintln(out, "start the node: systemctl enable glimpse && systemctl restart glimpse")
	return err
}

func (j clusterJoinCmd) removeInvitation(out io.Writer) {
	if j.File == "-" {
		return
	}
	if err := os.Remove(j.File); err != nil {
		fmt.Fprintln(out, "warning: delete the invitation, because it contains secrets:", err)
	}
}

// hasJoined reports whether the machine has the id, the key and the configuration that this command would write.
func (j clusterJoinCmd) hasJoined(v *invitation.Invitation) bool {
	m, err := j.machine()
	if err != nil {
		return false
	}
	text, c, err := v.Configure(m)
	has := func(file, content string) bool {
		got, err := os.ReadFile(file)
		return err == nil && string(got) == content
	}
	//mutate:replace TestSameJoinAgainChangesNothing && has(j.Config, string(text)) => && text != nil
	return err == nil && has(j.Config, string(text)) && has(datadir.IDFile(c.DataDir), v.ID+"\n") && has(c.Cluster.TLS.Key, v.Key)
}

func (j clusterJoinCmd) machine() (m invitation.Machine, err error) {
	m = invitation.Machine{File: j.Config, Folder: j.Config + ".files", Address: j.Address, Sets: withZone(j.Zone, j.Set)}
	m.Networks, err = listNetworks()
	return m, err
}

// readInput returns the content of an invitation. The file - is in.
func readInput(file string, in *os.File) ([]byte, error) {
	if file != "-" {
		var err error
		if in, err = os.Open(file); err != nil {
			return nil, err
		}
		defer in.Close()
	}
	return io.ReadAll(io.LimitReader(in, invitation.MaxSize))
}

func (j clusterJoinCmd) install(ctx context.Context, v *invitation.Invitation, out io.Writer) (config.Config, error) {
	m, err := j.machine()
	if err != nil {
		return config.Config{}, err
	}
	return invitation.Installer{
		Machine: m, Environ: environ(), Update: j.Update, Force: j.Force, Connect: j.Connect, AsNodeUser: asNodeUser,
		Accept: func(c config.Config) error { return j.checkGrant(c, j.User) },
		Test: func(c config.Config) error {
			if n := j.check(ctx, c, out); n > 0 {
				return imageapi.Errorf(imageapi.Unreachable, "solve %s: see the lists above", pluralize(n, "problem"))
			}
			return nil
		},
		WriteSecret: func(file string, text []byte, replace bool) error {
			return writeSecretFile(file, text, replace, j.User)
		},
	}.Install(ctx, v)
}

// printReplacedSettings shows the former values, so that an edit by hand does not vanish unnoticed.
func printReplacedSettings(out io.Writer, former, c config.Config) {
	now := strings.Split(c.Describe(), "\n")
	for line := range strings.SplitSeq(former.Describe(), "\n") {
		if !slices.Contains(now, line) {
			fmt.Fprintln(out, "replaced:", usertext.Line(strings.TrimSpace(line)))
		}
	}
}

func listNetworks() (networks []netip.Prefix, err error) {
	addresses, err := net.InterfaceAddrs()
	for _, a := range addresses {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			networks = append(networks, p)
		}
	}
	return networks, err
}

// check reports what the machine still lacks, in the same way as glimpse adopt.
func (j clusterJoinCmd) check(ctx context.Context, c config.Config, out io.Writer) (problems int) {
	report := adoptReport{Writer: out, result: &adopt.Result{Paths: listFolders(c)}}
	report.grantAccess(ctx, j.grantFlag, c, j.User)
	err := asNodeUser(c, func() error {
		_, err := node.Check(ctx, c, slog.New(slog.DiscardHandler), j.Connect)
		return err
	})
	if err != nil {
		report.list("these tests failed:", strings.Split(err.Error(), "\n"))
	}
	report.checkAccess(ctx, j.User, foldersOutside(c.DataDir, report.result.Paths))
	return report.problems
}

// listFolders returns the folders of the file stores.
func listFolders(c config.Config) (paths []adopt.Path) {
	for _, id := range slices.Sorted(maps.Keys(c.Stores)) {
		s, _ := c.DecodeStore(id) // c is valid
		if f, ok := s.Driver.(*file.Driver); ok {
			for _, p := range f.Paths {
				paths = append(paths, adopt.Path{Key: "stores." + id + ".path", Path: p.Path, Write: !s.ReadOnly})
			}
			for _, path := range f.FormerPaths {
				if exists(path) { // only some nodes may have the folder
					paths = append(paths, adopt.Path{Key: "stores." + id + ".former_paths", Path: path, Write: !s.ReadOnly})
				}
			}
		}
	}
	return paths
}
