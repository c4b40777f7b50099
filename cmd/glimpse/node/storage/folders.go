package storage

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/url"
	"strings"

	"glimpse/backends/file"
	"glimpse/backends/open"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry"
	"glimpse/registry/offline"
	"glimpse/registry/sqlstore"
)

// folderRecords is the part of the database that describes folders.
type folderRecords struct {
	registry.Settings
	registry.Locations
}

// savedMarkers lets a node check its folders after a start without the database.
type savedMarkers struct {
	settings registry.Settings
	saved    *offline.Records
}

func (m savedMarkers) GetSetting(ctx context.Context, name string) (string, error) {
	return m.saved.Remember(name, func() (string, error) { return m.settings.GetSetting(ctx, name) })
}

func (m savedMarkers) InitSetting(ctx context.Context, name, value string) (string, error) {
	return m.saved.Remember(name, func() (string, error) { return m.settings.InitSetting(ctx, name, value) })
}

// folderRegistry stores the markers of folders and finds their images, so that a file store notices an unmounted folder.
type folderRegistry struct {
	registry folderRecords
	node     string // id of this node if the folder is private, else ""
	owner    string // only files of this node count; "": files of all nodes
}

// verifyFolders makes a file store compare its folders with the database. Client nodes never read read-only folders.
func verifyFolders(f *file.Driver, oc open.Config, c config.Config, node string, r folderRecords) {
	if oc.ReadOnly && c.Node.Role == "client" {
		return
	}
	records := folderRegistry{registry: r}
	if !f.Shared {
		records.node = node
		if c.IsClustered() {
			records.owner = node
		}
	}
	f.Registry = records
}

// setting returns the name of the marker of a folder. Former versions use the same name for shared folders.
func (r folderRegistry) setting(folder string) string {
	if r.node != "" {
		folder = r.node + " " + folder
	}
	return fmt.Sprintf("folder %x", sha256.Sum256([]byte(folder)))
}

func (r folderRegistry) Marker(ctx context.Context, folder string) (string, error) {
	return r.registry.GetSetting(ctx, r.setting(folder))
}

func (r folderRegistry) SetMarker(ctx context.Context, folder, text string) (string, error) {
	return r.registry.InitSetting(ctx, r.setting(folder), text)
}

// Files returns the names of images in a folder. Glance does not escape the paths in URLs.
func (r folderRegistry) Files(ctx context.Context, folder string, n int) ([]string, error) {
	escaped := (&url.URL{Path: folder}).EscapedPath()
	var prefixes []string
	for _, scheme := range []string{"file://", "filesystem://"} {
		prefixes = append(prefixes, scheme+folder+"/", scheme+escaped+"/")
	}
	urls, err := r.registry.LocationURLs(ctx, prefixes, r.owner, n)
	names := make([]string, 0, len(urls))
	for _, u := range urls {
		for _, p := range prefixes {
			if name, ok := strings.CutPrefix(u.Reveal(), p); ok && name != "" {
				names = append(names, name)
				break
			}
		}
	}
	return names, err
}

var _ file.Registry = folderRegistry{}

// FilesIn returns the names of at most n files that images have in a folder, on any node.
func FilesIn(ctx context.Context, db *sqlstore.DB, folder string, n int) ([]string, error) {
	return folderRegistry{registry: folderRecords{db.Settings, db.Inventory}}.Files(ctx, folder, n)
}
