package commands

import (
	"context"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"glimpse/cmd/glimpse/setup/adopt"
)

// credentialOf returns the ids with which the kernel checks the permissions of a user.
func credentialOf(u *user.User) (*syscall.Credential, error) {
	groups, err := u.GroupIds()
	if err != nil {
		return nil, err
	}
	var ids []uint32
	for _, text := range append([]string{u.Uid, u.Gid}, groups...) {
		id, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return nil, err
		}
		ids = append(ids, uint32(id))
	}
	return &syscall.Credential{Uid: ids[0], Gid: ids[1], Groups: ids[2:]}, nil
}

// canUse runs test(1) as a user, so that the kernel also applies access control lists.
func canUse(ctx context.Context, c *syscall.Credential, p adopt.Path) bool {
	for _, access := range []string{"-r", "-w"} {
		if access == "-w" && !p.Write {
			continue
		}
		cmd := exec.CommandContext(ctx, "/usr/bin/test", access, p.Path)
		cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Credential: c}
		if cmd.Run() != nil {
			return false
		}
	}
	return true
}

// plainPath matches paths that need no quotes, neither in a shell nor in a file of systemd.
var plainPath = regexp.MustCompile(`^/[\w/.,@:+-]*$`)

// findReadOnly returns the folders to which the systemd service glimpse can't write, as far as systemd knows.
func (h host) findReadOnly(ctx context.Context, folders []string) []string {
	out, err := h.run(ctx, "systemctl", "show", "--property=ProtectSystem,ReadWritePaths", "glimpse")
	if err != nil {
		return nil
	}
	return readOnlyFolders(out, folders)
}

func readOnlyFolders(properties string, folders []string) (found []string) {
	if !strings.Contains(properties, "ProtectSystem=strict") {
		return nil
	}
	var writable []string
	for line := range strings.Lines(properties) {
		if paths, ok := strings.CutPrefix(line, "ReadWritePaths="); ok {
			writable = strings.Fields(paths)
		}
	}
	for _, folder := range folders {
		if !slices.ContainsFunc(writable, func(w string) bool {
			rel, err := filepath.Rel(strings.TrimLeft(w, "-+"), folder)
			return err == nil && filepath.IsLocal(rel)
		}) {
			found = append(found, folder)
		}
	}
	return found
}

// findGroup returns the id of the group that owns a path, or the folder around a file to read. 0 means root, or none.
func findGroup(p adopt.Path) uint32 {
	for path := filepath.Clean(p.Path); path != "/" && path != "."; path = filepath.Dir(path) {
		info, err := os.Stat(path)
		if err != nil {
			return 0
		}
		if gid := groupOf(info); gid != 0 || p.Write {
			return gid
		}
	}
	return 0
}

func groupOf(info os.FileInfo) uint32 { return info.Sys().(*syscall.Stat_t).Gid }

// nameGroup returns "" if the machine has no group with this id.
func nameGroup(gid uint32) string {
	g, err := user.LookupGroupId(strconv.Itoa(int(gid)))
	if err != nil {
		return ""
	}
	return g.Name
}
