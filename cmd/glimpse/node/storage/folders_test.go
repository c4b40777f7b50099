package storage

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"uuid"

	"glimpse/backends"
	"glimpse/backends/driver"
	"glimpse/backends/file"
	"glimpse/backends/open"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// folderNode is a node that opens a file store.
type folderNode struct {
	id                string
	clustered, shared bool
	readOnly          bool
	role              string
}

// canUse reports whether the node uses the folder.
func (n folderNode) canUse(t *testing.T, r *sqltest.Store, folder string) bool {
	t.Helper()
	c := config.Default()
	if n.clustered {
		c.Cluster.Label = "x"
	}
	if n.role != "" {
		c.Node.Role = n.role
	}
	oc, err := open.Decode("main", config.Store{"type": "file", "path": folder, "shared": n.shared, "read_only": n.readOnly}, driver.Dirs{})
	testkit.Must(t, err)
	verifyFolders(oc.Driver.(*file.Driver), oc, c, n.id, folderRecords{r, r})
	s, err := open.Open(t.Context(), "main", oc)
	testkit.Must(t, err)
	defer s.Close()
	_, err = s.Stat(t.Context(), backends.NewLocator("file://"+folder+"/nothing"))
	if !errors.Is(err, backends.ErrNotFound) && !errors.Is(err, backends.ErrUnavailable) {
		t.Fatal(err)
	}
	return errors.Is(err, backends.ErrNotFound)
}

// createImage creates an image with a file in the folder. The folder belongs only to the
// node holder, or to all nodes if holder is "".
func createImage(t *testing.T, r registry.Registry, folder, holder string) {
	t.Helper()
	format := "raw"
	m, err := r.Create(t.Context(), image.Image{ID: uuid.New().String(), Status: image.Queued, Visibility: image.Private, DiskFormat: &format, ContainerFormat: &format})
	testkit.Must(t, err)
	up, err := r.BeginUpload(t.Context(), m.ID, "main", "")
	testkit.Must(t, err)
	a := registry.Activation{Size: 1, HashAlgo: "sha512", HashValue: "h", URL: secret.Text("file://" + folder + "/" + m.ID), Node: holder, Key: "c:" + m.ID}
	if _, err := r.CompleteUpload(t.Context(), up.Token, a); err != nil {
		t.Fatal(err)
	}
}

func TestSharedFolderKeepsMarkerOfPreviousVersion(t *testing.T) {
	folder, r := t.TempDir(), sqltest.New(t, time.Minute)
	testkit.Must(t, os.WriteFile(filepath.Join(folder, ".glimpse-shared"), []byte("text-of-the-marker\n"), 0o644))
	if _, err := r.InitSetting(t.Context(), fmt.Sprintf("folder %x", sha256.Sum256([]byte(folder))), "text-of-the-marker"); err != nil {
		t.Fatal(err)
	}
	shared := folderNode{id: "n1", clustered: true, shared: true}
	if !shared.canUse(t, r, folder) {
		t.Error("the folder is refused")
	}
	// The folder is not mounted on another node.
	testkit.Must(t, os.Remove(filepath.Join(folder, ".glimpse-shared")))
	for _, readOnly := range []bool{true, false} {
		shared.id, shared.readOnly = "n2", readOnly
		if shared.canUse(t, r, folder) {
			t.Errorf("the empty folder is used; read-only: %v", readOnly)
		}
	}
	if client := (folderNode{id: "n3", clustered: true, shared: true, readOnly: true, role: "client"}); !client.canUse(t, r, folder) {
		t.Error("a client, which never reads the folder, is refused")
	}
}

func TestNewNodeMayStartWithEmptyPrivateFolder(t *testing.T) {
	folder, r := t.TempDir(), sqltest.New(t, time.Minute)
	createImage(t, r, folder, "n1")
	for id, want := range map[string]bool{"n1": false, "n2": true} {
		own := t.TempDir() // each node has another folder under the same name
		testkit.Must(t, os.Remove(folder))
		testkit.Must(t, os.Rename(own, folder))
		if got := (folderNode{id: id, clustered: true}).canUse(t, r, folder); got != want {
			t.Errorf("%s: used: %v", id, got)
		}
		testkit.Must(t, os.RemoveAll(filepath.Join(folder, ".glimpse-shared")))
	}
	if (folderNode{id: "n3"}).canUse(t, r, folder) {
		t.Error("a node alone uses the folder without its images")
	}
}

func TestFolderFilesAreFoundByGlanceAndGlimpseURLs(t *testing.T) {
	folder, r := "/srv/all images", sqltest.New(t, time.Minute)
	for _, url := range []string{"file:///srv/all images/a", "file:///srv/all%20images/b", "filesystem:///srv/all images/c", "file:///srv/other/d"} {
		m := image.Image{ID: uuid.New().String(), Status: image.Active, Visibility: image.Private, Locations: []image.Location{{URL: secret.Text(url), Status: "active"}}}
		if _, err := r.Create(t.Context(), m); err != nil {
			t.Fatal(err)
		}
	}
	names, err := folderRegistry{registry: folderRecords{r, r}}.Files(context.Background(), folder, 10)
	if got := strings.Join(names, " "); err != nil || got != "c b a" {
		t.Errorf("%q %v", got, err)
	}
}
