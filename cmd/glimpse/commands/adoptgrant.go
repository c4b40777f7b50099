package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/setup/adopt"

	"github.com/google/renameio/v2"
)

type grantFlag struct {
	GrantAccess bool `help:"Run the commands that give the node access to the folders of its file stores. Only for root, and never in a trial."`
}

// checkGrant refuses the flag before the command has changed anything.
func (g grantFlag) checkGrant(c config.Config, name string) error {
	_, err := user.Lookup(name)
	switch {
	case !g.GrantAccess:
		return nil
	case c.Trial:
		return imageapi.Errorf(imageapi.Usage, "--grant-access gives a trial no access to the data of Glance: remove the flag")
	case os.Geteuid() != 0:
		return imageapi.Errorf(imageapi.Usage, "--grant-access needs root")
	case err != nil:
		return imageapi.Errorf(imageapi.Usage, "--grant-access: %v. Install the package, or name the user of the node with --user", err)
	}
	return nil
}

// host is the machine whose permissions change. Tests replace it.
type host struct {
	root string // the folder that stands for /
	run  func(ctx context.Context, args ...string) (output string, err error)
}

var thisHost = host{run: func(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput()
	return string(out), err
}}

// accessStep is a command for the operator's shell, and a function that does the same without a shell.
type accessStep struct {
	command string
	do      func(context.Context) error
}

func (h host) programStep(args ...string) accessStep {
	return accessStep{strings.Join(args, " "), func(ctx context.Context) error {
		if out, err := h.run(ctx, args...); err != nil {
			return fmt.Errorf("%w: %s", err, strings.TrimSpace(out))
		}
		return nil
	}}
}

// grant gives a user the unusable folders, and the service the writable ones. It changes nothing unless it accepts all folders.
func (h host) grant(ctx context.Context, out io.Writer, name string, unusable []adopt.Path, writable []string) error {
	steps := h.planUser(name, unusable) // before the checks, so that openToGroup notices each later change
	var refusals []error
	for _, p := range unusable {
		refusals = append(refusals, h.checkFolder(p.Path, true))
	}
	if len(h.findReadOnly(ctx, writable)) > 0 {
		for _, folder := range writable {
			refusals = append(refusals, h.checkFolder(folder, false))
		}
		steps = append(steps, h.planService(writable)...)
	}
	for _, err := range refusals {
		//mutate:false TestGrantRefusesOtherFolders
		if err != nil {
			return fmt.Errorf("%w. No permission was changed. Check the path before you change one by hand", err)
		}
	}
	for _, step := range steps {
		fmt.Fprintln(out, "running:", step.command)
		if err := step.do(ctx); err != nil {
			return fmt.Errorf("%s: %w", step.command, err)
		}
	}
	return nil
}

var (
	// systemFolder matches the trees of the operating system, and the folders that contain those of many programs.
	systemFolder = regexp.MustCompile(`^/(bin|boot|dev|etc|home|lib\w*|proc|root|run|sbin|sys|tmp|usr|` +
		`var/(backups|cache|local|lock|log|mail|run|spool|tmp))(/|$)|^/(media|mnt|opt|srv|var|var/lib|var/opt)?$`)
	// privilegedGroups give their members much more than a folder.
	privilegedGroups = []string{"adm", "admin", "disk", "docker", "kmem", "libvirt", "lxd", "root", "shadow", "staff", "sudo", "wheel"}
	// imageFile matches the names of images in a file store.
	imageFile = regexp.MustCompile(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}`)
)

// checkFolder refuses a path that is no folder for images. An invitation from another machine can name any path.
func (h host) checkFolder(folder string, joinsGroup bool) error {
	if !plainPath.MatchString(folder) || slices.Contains(strings.Split(folder, "/"), "..") {
		return fmt.Errorf("the path %q has special characters", folder)
	}
	target, err := filepath.EvalSymlinks(folder)
	if err != nil {
		return fmt.Errorf("%w: mount or create the folder", err)
	}
	for _, path := range []string{filepath.Clean(folder), target} {
		//mutate:false TestGrantRefusesOtherFolders
		if systemFolder.MatchString(strings.TrimPrefix(path, h.root)) {
			return fmt.Errorf("%s is a system folder", path)
		}
	}
	info, err := os.Stat(target)
	if err != nil {
		return err
	}
	//mutate:false TestGrantRefusesOtherFolders
	if gid := groupOf(info); joinsGroup && (gid == 0 || slices.Contains(privilegedGroups, nameGroup(gid))) {
		return fmt.Errorf("%s belongs to the group %s, which has other rights too: give the folder another group", folder, nameGroup(gid))
	}
	entries, err := os.ReadDir(target)
	if err != nil && !errors.Is(err, fs.ErrPermission) { // NFS can lock root out, and a local folder can't
		return err
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return e.Name()[0] == '.' || e.Name() == "lost+found" })
	//mutate:false TestGrantRefusesOtherFolders
	if len(entries) > 0 && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return imageFile.MatchString(e.Name()) }) {
		return fmt.Errorf("%s contains files but no image, so it may belong to another program", folder)
	}
	return nil
}

// groupAccess is g+rwxs. The last bit gives new images the group of the folder, so that Glance can read them.
const groupAccess = 0o070 | fs.ModeSetgid

// planUser returns steps after which a user can use the paths, as a member of the groups that own them.
func (h host) planUser(name string, unusable []adopt.Path) (steps []accessStep) {
	var groups []string
	var chmods []accessStep
	for _, p := range unusable {
		gid := findGroup(p)
		if gid == 0 || !plainPath.MatchString(p.Path) {
			continue
		}
		group := nameGroup(gid)
		if group == "" { // usermod needs a known group
			if group = fmt.Sprint("glimpse-", gid); !slices.Contains(groups, group) {
				steps = append(steps, h.programStep("groupadd", "--gid", fmt.Sprint(gid), group))
			}
		}
		groups = append(groups, group)
		// Another node may have changed a shared folder. On NFS, the root of this machine may not be allowed to.
		if info, err := os.Stat(p.Path); p.Write && err == nil && info.Mode()&groupAccess != groupAccess {
			folder := filepath.Clean(p.Path)
			chmods = append(chmods, accessStep{"chmod g+rwxs " + folder, func(context.Context) error { return openToGroup(folder, info) }})
		}
	}
	if len(groups) > 0 {
		slices.Sort(groups)
		steps = append(steps, h.programStep("usermod", "--append", "--groups", strings.Join(slices.Compact(groups), ","), name))
	}
	return append(steps, chmods...)
}

// openToGroup changes only the planned folder. The owner of the folder above it could replace it by a link meanwhile.
func openToGroup(folder string, planned fs.FileInfo) error {
	f, err := os.OpenFile(folder, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	//mutate:false TestGrantChangesOnlyThePlannedFolder
	if !os.SameFile(info, planned) {
		return errors.New("another program has replaced the folder")
	}
	return f.Chmod(info.Mode() | groupAccess)
}

// planService returns steps after which the systemd service can write to all these folders.
func (h host) planService(folders []string) []accessStep {
	if slices.ContainsFunc(folders, func(f string) bool { return !plainPath.MatchString(f) }) {
		return nil
	}
	dir := h.root + "/etc/systemd/system/glimpse.service.d"
	file, text := dir+"/folders.conf", "[Service]\nReadWritePaths="+strings.Join(folders, " ")+"\n"
	return []accessStep{
		{"mkdir -p " + dir, func(context.Context) error { return os.MkdirAll(dir, 0o755) }},
		{"printf '" + strings.ReplaceAll(text, "\n", `\n`) + "' > " + file, func(context.Context) error {
			return renameio.WriteFile(file, []byte(text), 0o644)
		}},
		h.programStep("systemctl", "daemon-reload"),
	}
}
