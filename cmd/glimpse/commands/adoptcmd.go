package commands

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/signal"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node"
	"glimpse/cmd/glimpse/ops/doctor"
	"glimpse/cmd/glimpse/setup/adopt"
	"glimpse/registry/base/usertext"

	"github.com/google/renameio/v2"
)

// adoptTimeout limits the test of all services.
const adoptTimeout = 3 * time.Minute

type adoptCmd struct {
	Files      []string `arg:"" optional:"" name:"file" help:"Configuration files of Glance, in the order in which Glance reads them (default: /etc/glance/glance-api.conf)." type:"existingfile"`
	ConfigDir  []string `help:"Folder with further configuration files, as in Glance." type:"existingdir" sep:"none" placeholder:"DIR"`
	Output     string   `short:"o" help:"File for the new configuration (default: standard output). It contains passwords: only its owner can read it, and the group glimpse if that exists." type:"path" placeholder:"FILE"`
	Force      bool     `help:"Replace an existing file."`
	Connect    bool     `negatable:"" default:"true" help:"Test the database, Keystone and every store. In writable stores, the test creates and deletes a small object."`
	Unattended bool     `help:"For the start of a container: replace the file, test no services, and succeed if a node accepts the result."`
	Set        []string `help:"Set a key of the new configuration, for example --set listen.api=0.0.0.0:9392. With --set trial=true, the node never removes or replaces stored data." sep:"none" placeholder:"KEY=VALUE"`
	Beside     bool     `help:"Let Glance keep its port: the node listens on a port that is higher by 100, such as 9392."`
	Trial      string   `help:"Try Glimpse with a copy of Glance's database that has this name on the same server. The node runs beside Glance, removes no stored data, and sends no notifications." placeholder:"DATABASE"`
	User       string   `default:"glimpse" help:"User of the node. The command checks that this user can read the files of Glance." placeholder:"NAME"`
	JSON       bool     `name:"json" help:"Also print the table of settings as JSON to standard output. Needs --output."`
	grantFlag
}

// Run writes the configuration. The report goes to standard error.
func (a adoptCmd) Run(parent context.Context, out io.Writer) error {
	if a.JSON && a.Output == "" {
		return imageapi.Errorf(imageapi.Usage, "--json needs --output, because the configuration would go to standard output, too")
	}
	if a.Unattended {
		a.Force, a.Connect = true, false
	}
	ctx, stop := signal.NotifyContext(parent, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if _, err := os.Lstat(a.Output); a.Output != "" && err == nil && !a.Force {
		return errExists(a.Output)
	}
	settings, err := adopt.Read(a.Files, a.ConfigDir, os.Environ())
	if err != nil {
		return err
	}
	sets := a.Set
	if url := os.Getenv("GLIMPSE_REGISTRY_URL"); url != "" && a.Unattended { // the node in the same container uses it too
		text, err := json.Marshal(url)
		if err != nil {
			return err
		}
		sets = append([]string{"registry.url=" + string(text)}, sets...)
	}
	result, err := adopt.Convert(settings, sets)
	if err != nil {
		return err
	}
	if a.Beside || a.Trial != "" {
		result.MoveBesideGlance()
	}
	if a.Trial != "" {
		if err := result.UseCopy(a.Trial); err != nil {
			return imageapi.Errorf(imageapi.Usage, "--trial: %v", err)
		}
	}
	report := adoptReport{Writer: os.Stderr, result: result}
	fmt.Fprintln(report, "read", strings.Join(settings.Files(), ", "))
	if c, invalid := result.Config(cmp.Or(a.Output, "glimpse.yaml")); invalid == nil {
		//mutate:replace TestTrialGetsNoAccess a.checkGrant(c, a.User) => error(nil)
		if err := a.checkGrant(c, a.User); err != nil {
			return err
		}
		// --set can have changed the stores.
		result.Paths = append(slices.DeleteFunc(result.Paths, func(p adopt.Path) bool { return p.Write }), listFolders(c)...)
		report.grantAccess(ctx, a.grantFlag, c, a.User)
	}
	report.check(ctx, cmp.Or(a.Output, "glimpse.yaml"), a)
	text, err := result.YAML()
	if err != nil {
		return err
	}
	if a.Output == "" {
		_, err = out.Write(text)
	} else {
		err = writeSecretFile(a.Output, text, a.Force, a.User)
	}
	if err == nil && a.JSON {
		err = printJSON(out, result.Report.Rows())
	}
	if err != nil {
		return err
	}
	err = report.finish(a.Output)
	if a.Unattended && report.problems == 0 {
		return nil // the actions can wait: the node works without them
	}
	return err
}

func errExists(path string) error {
	return imageapi.Errorf(imageapi.Usage, "%s exists: use another name, or replace it with --force", path)
}

// writeSecretFile writes a file for its owner. If root writes it for a user, the group of this user can read it, too.
func writeSecretFile(path string, text []byte, replace bool, reader string) error {
	//mutate:replace TestAdoptWritesPrivateFileOnce 0o600 => 0o644
	f, err := renameio.NewPendingFile(path, renameio.WithTempDir(filepath.Dir(path)), renameio.WithStaticPermissions(0o600))
	if err != nil {
		return err
	}
	defer func() { _ = f.Cleanup() }()
	if u, err := user.Lookup(reader); err == nil && os.Geteuid() == 0 {
		gid, err := strconv.Atoi(u.Gid)
		if err := errors.Join(err, f.Chown(0, gid), f.Chmod(0o640)); err != nil {
			return err
		}
	}
	if _, err := f.Write(text); err != nil {
		return err
	}
	if replace {
		return f.CloseAtomicallyReplace()
	}
	if err := f.Sync(); err != nil {
		return err
	}
	err = os.Link(f.Name(), path) // fails if the file exists
	if errors.Is(err, fs.ErrExist) {
		return errExists(path)
	}
	return err
}

// adoptReport prints the differences and the problems that the configuration does not show.
type adoptReport struct {
	io.Writer
	result   *adopt.Result
	problems int // of services, files and stores
}

func (r *adoptReport) check(ctx context.Context, path string, a adoptCmd) {
	c, invalid := r.result.Config(path)
	var found doctor.GlanceCheck
	if t := c.Cluster.TLS; t.Cert != "" && !exists(t.Cert) { // that command needs the file that this one writes
		c.Cluster.TLS = config.ClusterTLS{}
		fmt.Fprintln(r, "the node has no certificate yet: run glimpse cluster cert before its start")
	}
	if a.Connect && invalid == nil {
		fmt.Fprintln(r, "testing the database, Keystone and the stores")
		ctx, cancel := context.WithTimeout(ctx, adoptTimeout)
		defer cancel()
		if err := asNodeUser(c, func() error { found = node.CheckGlance(ctx, c, slog.New(slog.DiscardHandler)); return nil }); err != nil {
			found.Problems = append(found.Problems, err.Error())
		}
	}
	r.result.ApplyRelease(found.Heads)
	r.result.Report.Print(r)
	if invalid != nil {
		r.list("correct the new configuration before you start a node:", strings.Split(invalid.Error(), "\n"))
	}
	r.list("these tests failed:", found.Problems)
	if found.Survey != "" {
		fmt.Fprintln(r, "tested", found.Survey)
	}
	r.list("some images are not available:", found.Images)
	if a.Connect || a.GrantAccess {
		r.checkAccess(ctx, a.User, foldersOutside(c.DataDir, r.result.Paths))
	}
	for _, note := range found.Notes {
		fmt.Fprintln(r, "note:", note)
	}
	for _, address := range found.InUse {
		fmt.Fprintf(r, "%s. If Glance uses it, stop Glance before you start Glimpse, or choose another address with --set\n", address)
	}
}

// grantAccess must run before the tests of the stores, which would create a folder that is not yet mounted.
func (r *adoptReport) grantAccess(ctx context.Context, flag grantFlag, c config.Config, name string) {
	//mutate:false TestOnlyTheFlagGrantsAccess
	if !flag.GrantAccess {
		return
	}
	folders := listFolders(c)
	if err := thisHost.grant(ctx, r, name, findUnusable(ctx, name, folders), foldersOutside(c.DataDir, folders)); err != nil {
		r.list("--grant-access failed:", []string{err.Error()})
	}
}

// checkAccess lists the files that the user or the systemd service can't use, and the commands that change it.
func (r *adoptReport) checkAccess(ctx context.Context, name string, outside []string) {
	unusable := findUnusable(ctx, name, r.result.Paths)
	var lines []string
	for _, p := range unusable {
		lines = append(lines, p.Path+" ("+p.Key+")")
	}
	r.list("the user "+name+" can't use these files and folders. See \"File permissions\" in docs/adopting.md:", lines)
	steps := thisHost.planUser(name, unusable)
	if readOnly := thisHost.findReadOnly(ctx, outside); len(readOnly) > 0 {
		r.list("the systemd service can't write to these folders:", readOnly)
		steps = append(steps, thisHost.planService(outside)...)
	}
	if len(steps) > 0 {
		fmt.Fprintln(r, "these commands give access, and leave it to Glance as well:")
	}
	for _, step := range steps {
		fmt.Fprintln(r, " ", step.command)
	}
}

// foldersOutside returns the folders outside of data_dir to which the node writes.
func foldersOutside(dataDir string, paths []adopt.Path) (folders []string) {
	for _, p := range paths {
		if rel, err := filepath.Rel(dataDir, p.Path); p.Write && (err != nil || !filepath.IsLocal(rel)) {
			folders = append(folders, filepath.Clean(p.Path))
		}
	}
	return folders
}

func (r *adoptReport) list(title string, lines []string) {
	if len(lines) == 0 {
		return
	}
	fmt.Fprintln(r, title)
	for _, line := range lines {
		fmt.Fprintln(r, "  -", usertext.Line(line))
	}
	r.problems += len(lines)
}

func (r *adoptReport) finish(output string) error {
	if output != "" {
		fmt.Fprintln(r, "wrote", output)
	}
	c, _ := r.result.Config("glimpse.yaml")
	for _, id := range r.result.UnsharedStores() {
		fmt.Fprintf(r, "warning: stores.%[1]s has shared: false, because its folder is on no network file system. "+
			"If several nodes use this same folder, add --set stores.%[1]s.shared=true\n", id)
	}
	if c.Trial {
		fmt.Fprintln(r, "this configuration is for a trial: its nodes never remove or replace stored data")
	} else {
		fmt.Fprintln(r, "nodes that are new to this database delete no stored data. "+
			"When they run with Glance's real database, and never with a copy, run once: glimpse db claim")
	}
	actions := r.result.Report.Count(adopt.Action)
	switch {
	case r.problems > 0:
		return imageapi.Errorf(imageapi.Unreachable, "the configuration is written. Before you start a node, solve %s: see the lists above", pluralize(r.problems, "problem"))
	case actions > 0:
		return imageapi.Errorf(imageapi.Different, "the configuration is written, and the table above lists %s", pluralize(actions, "action"))
	}
	return nil
}

// findUnusable returns the files and folders that a user can't use. Only root can find out.
func findUnusable(ctx context.Context, name string, paths []adopt.Path) (found []adopt.Path) {
	u, err := user.Lookup(name)
	if err != nil || os.Geteuid() != 0 || u.Uid == "0" {
		return nil
	}
	credential, err := credentialOf(u)
	if err != nil {
		return nil
	}
	for _, p := range paths {
		if _, err := os.Stat(p.Path); err != nil {
			continue // other tests report it
		}
		if !canUse(ctx, credential, p) {
			found = append(found, p)
		}
	}
	return found
}
