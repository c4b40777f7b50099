//go:build servers

package commands

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/setup/adopt"
)

// unnamedGroup stands for the group of Glance on a machine without Glance.
const unnamedGroup = 54321

// makeFolder creates a folder of a group below the root of h.
func (h *testHost) makeFolder(t *testing.T, path string, gid int) string {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can create folders for other groups")
	}
	path = h.root + path
	testkit.Must(t, errors.Join(os.MkdirAll(path, 0o755), os.Chown(path, 0, gid), os.Chmod(path, 0o750)))
	return path
}

func (h *testHost) grantFolders(t *testing.T, folders ...string) error {
	var paths []adopt.Path
	for _, folder := range folders {
		paths = append(paths, adopt.Path{Path: folder, Write: true})
	}
	return h.grant(t.Context(), io.Discard, "glimpse", paths, folders)
}

func findGroupID(t *testing.T, name string) int {
	g, err := user.LookupGroup(name)
	testkit.Must(t, err)
	gid, err := strconv.Atoi(g.Gid)
	testkit.Must(t, err)
	return gid
}

func isOpenToGroup(t *testing.T, folder string) bool {
	info, err := os.Stat(folder)
	testkit.Must(t, err)
	return info.Mode() == fs.ModeDir|fs.ModeSetgid|0o770
}

func TestOnlyTheFlagGrantsAccess(t *testing.T) {
	h := useTestHost(t)
	folder := h.makeFolder(t, "/var/lib/glance/images", unnamedGroup)
	testkit.Must(t, os.WriteFile(folder+"/6b1f6a0e-6f0e-4f0e-8f0e-6f0e6f0e6f0e", nil, 0o640))
	prepareInviter(t, unreachableDatabase)
	wantCommand(t, "cluster invite n1 n2 --config source.yaml --set stores.main.path="+folder, 0, "join n1.invitation --grant-access")
	_, report := runWithReport(t, joinLine("n1.invitation", "one")+" --no-connect --user nobody")
	_, printed, _ := strings.Cut(report, "leave it to Glance as well:\n")
	if len(h.changes) > 0 || exists(h.dropIn()) || isOpenToGroup(t, folder) {
		t.Fatalf("without the flag, the machine has changed: %v", h.changes)
	}

	_, report = runWithReport(t, joinLine("n2.invitation", "two")+" --no-connect --user nobody --grant-access")
	var ran string
	for line := range strings.Lines(report) {
		if command, ok := strings.CutPrefix(line, "running: "); ok {
			ran += "  " + command
		}
	}
	if strings.Count(ran, "\n") != 6 || !strings.HasPrefix(printed, ran) {
		t.Errorf("printed:\n%s\nran:\n%s", printed, ran)
	}
	want := []string{"groupadd --gid 54321 glimpse-54321", "usermod --append --groups glimpse-54321 nobody", "systemctl daemon-reload"}
	text, _ := os.ReadFile(h.dropIn())
	if !slices.Equal(h.changes, want) || string(text) != "[Service]\nReadWritePaths="+folder+"\n" || !isOpenToGroup(t, folder) {
		t.Errorf("the programs are %q, and the drop-in is %q", h.changes, text)
	}

	h.changes = nil
	testkit.Must(t, h.grant(t.Context(), io.Discard, "nobody", nil, []string{folder}))
	if len(h.changes) > 0 {
		t.Errorf("the repetition ran %q", h.changes)
	}
}

func TestAdoptGrantsAccessToTheFolderOfSet(t *testing.T) {
	h := useTestHost(t)
	folder := h.makeFolder(t, "/srv/images", findGroupID(t, "daemon"))
	t.Chdir(t.TempDir())
	testkit.Must(t, os.WriteFile("glance-api.conf", []byte(glanceWithFolder), 0o600))
	line := "adopt glance-api.conf --no-connect -o new.yaml --force --set auth.mode=none --grant-access --set stores.file.path=" + folder
	wantCommand(t, line+" --user no-such-user", 2, "--user")
	h.failing = "usermod"
	wantCommand(t, line+" --user nobody", 6, "usermod --append --groups daemon nobody: exit status 1: cannot lock")
	if isOpenToGroup(t, folder) || exists(h.dropIn()) {
		t.Error("the command went on after the failure")
	}
	h.failing = ""
	if _, report := runWithReport(t, line+" --user nobody"); !isOpenToGroup(t, folder) || !exists(h.dropIn()) {
		t.Error(report)
	}
}

func TestGrantRefusesOtherFolders(t *testing.T) {
	h := useTestHost(t)
	good, database := h.makeFolder(t, "/srv/good", unnamedGroup), h.makeFolder(t, "/var/lib/mysql", unnamedGroup)
	keys := h.makeFolder(t, "/etc/ssl/private", unnamedGroup)
	testkit.Must(t, errors.Join(os.WriteFile(database+"/ibdata1", nil, 0o660), os.Symlink(keys, h.root+"/srv/link")))
	testkit.Must(t, os.Chown(database+"/ibdata1", 0, unnamedGroup))
	for folder, want := range map[string]string{
		keys:                    "system folder",
		h.root + "/srv/link":    "system folder",
		h.root + "/srv/missing": "mount or create",
		database:                "no image",
		database + "/ibdata1":   "not a directory",
		good + "/../good":       "special characters",

		h.makeFolder(t, "/var/lib", unnamedGroup):               "system folder",
		h.makeFolder(t, "/srv/of-root", 0):                      "group root",
		h.makeFolder(t, "/srv/of-disk", findGroupID(t, "disk")): "group disk",
		h.makeFolder(t, "/srv/a\nUser=root", unnamedGroup):      "special characters",
		h.makeFolder(t, "/srv/a /etc", unnamedGroup):            "special characters",
	} {
		if err := h.grantFolders(t, good, folder); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", folder, err, want)
		}
	}
	if err := h.grant(t.Context(), io.Discard, "glimpse", nil, []string{keys}); err == nil {
		t.Error("the service may write to a system folder")
	}
	if len(h.changes) > 0 || exists(h.dropIn()) || isOpenToGroup(t, good) {
		t.Errorf("the machine has changed: %q", h.changes)
	}
}

func TestGrantChangesOnlyThePlannedFolder(t *testing.T) {
	h := useTestHost(t)
	folder, other := h.makeFolder(t, "/srv/images", unnamedGroup), h.makeFolder(t, "/etc", unnamedGroup)
	steps := h.planUser("glimpse", []adopt.Path{{Path: folder, Write: true}})
	testkit.Must(t, errors.Join(os.Rename(folder, filepath.Join(h.root, "moved")), os.Symlink(other, folder)))
	if err := steps[len(steps)-1].do(t.Context()); err == nil || isOpenToGroup(t, other) {
		t.Errorf("the target of the link has changed: %v", err)
	}
}
