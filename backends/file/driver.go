package file

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"glimpse/backends"
	"glimpse/backends/driver"
	"glimpse/registry/base/settings"
)

// Driver contains the keys of the type file.
type Driver struct {
	Path string `yaml:"path" example:"images"` // folder for the images; a relative path begins at data_dir
	// several folders instead of path, such as [{path: /a, priority: 200}, {path: /b, priority: 100}]
	Paths            []Path `yaml:"paths" rare:"true"`
	Shared           bool   `yaml:"shared"`                        // true: all nodes mount this folder (for example NFS); false: each node has its own folder
	FilePerm         Mode   `yaml:"file_perm" rare:"true"`         // mode of new files, such as 0644; 0: 0640, minus the bits of the umask
	ThinProvisioning bool   `yaml:"thin_provisioning" rare:"true"` // true: zeros become holes in the file, and take no space
	// folders with older images, or with the targets of symbolic links. See docs/stores.md#stores-that-move
	FormerPaths []string `yaml:"former_paths" rare:"true"`
	// Glance's filesystem_store_metadata_file: JSON with the id and the mountpoint of each folder, for clients that mount the
	// folder too
	MetadataFile string `yaml:"metadata_file" is:"file" rare:"true"`

	// Registry stores the markers of the folders; nil: the folders are not checked.
	Registry Registry     `yaml:"-"`
	Log      *slog.Logger `yaml:"-"`
	Optional bool         `yaml:"-"` // see Config
	LookOnly bool         `yaml:"-"` // see Config

	mounts []driver.Mount
}

// Path is one of several folders.
type Path struct {
	Path     string `yaml:"path"`     // one folder
	Priority int    `yaml:"priority"` // an upload goes to a folder with the highest priority that has enough space
}

var (
	_ driver.NodeLocal      = (*Driver)(nil)
	_ driver.Checker        = (*Driver)(nil)
	_ driver.Owner          = (*Driver)(nil)
	_ driver.MetadataSource = (*Driver)(nil)
)

// Resolve makes the folders absolute and reads the metadata file.
func (f *Driver) Resolve(d driver.Dirs) error {
	if f.Path != "" && len(f.Paths) > 0 {
		return errors.New("path and paths: only one of them can be set")
	}
	if f.Path != "" {
		f.Paths = []Path{{Path: f.Path}}
	}
	if len(f.Paths) == 0 {
		return errors.New("path: set the folder for the images")
	}
	seen := map[string]bool{}
	for i, p := range f.Paths {
		f.Paths[i].Path = filepath.Clean(settings.ResolvePath(d.Data, p.Path))
		switch folder := f.Paths[i].Path; {
		case p.Path == "":
			return errors.New("paths: an entry has no path")
		case p.Priority < 0:
			return fmt.Errorf("paths: the priority of %s must not be negative", p.Path)
		case seen[folder]:
			return fmt.Errorf("paths: %s occurs twice", folder)
		default:
			seen[folder] = true
		}
	}
	for i, path := range f.FormerPaths {
		folder, err := filepath.Abs(settings.ResolvePath(d.Data, path))
		if err != nil || path == "" || seen[folder] {
			return fmt.Errorf("former_paths: %q is empty, or the store has this folder already", path)
		}
		f.FormerPaths[i], seen[folder] = folder, true
	}
	if f.MetadataFile == "" {
		return nil
	}
	var err error
	f.mounts, err = readMounts(f.MetadataFile, f.Paths)
	return err
}

// Open opens the store.
func (f *Driver) Open(ctx context.Context, _ string, common driver.CommonConfig) (backends.Store, error) {
	c := Config{
		Perm: fs.FileMode(f.FilePerm), Thin: f.ThinProvisioning, Timeout: common.Timeout,
		Registry: f.Registry, ReadOnly: common.ReadOnly, Optional: f.Optional, Log: f.Log,
		Former: f.FormerPaths, LookOnly: f.LookOnly,
	}
	for _, p := range f.Paths {
		c.Folders = append(c.Folders, Folder(p))
	}
	return Open(ctx, c)
}

// Check returns nil: a store opens even if its folders are unusable, and waits for them.
func (f *Driver) Check(driver.CommonConfig) error { return nil }

// CheckFolders returns an error if this process can't use the folders now.
func (f *Driver) CheckFolders(readOnly bool) error {
	var errs []error
	for _, p := range f.Paths {
		errs = append(errs, CheckFolderAccess(p.Path, !readOnly))
	}
	return errors.Join(errs...)
}

// IsNodeLocal reports whether each node has its own folders.
func (f *Driver) IsNodeLocal() bool { return !f.Shared }

// Properties returns the same properties as Glance for a file store.
func (f *Driver) Properties() map[string]any {
	p := map[string]any{"chunk_size": 65536, "thin_provisioning": f.ThinProvisioning}
	if len(f.Paths) > 0 {
		p["data_dir"] = f.Paths[0].Path
	}
	return p
}

// Owns recognizes the files in the store's folders.
func (f *Driver) Owns() func(backends.Locator) bool { return f.OwnsAt(f.Place()) }

func (f *Driver) absoluteFolders() (folders []string) {
	for _, p := range f.Paths {
		if abs, err := filepath.Abs(p.Path); err == nil {
			folders = append(folders, abs)
		}
	}
	return folders
}

// maxMounts limits the size of the file.
const maxMounts = 1 << 20

// readMounts reads one object with the keys id and mountpoint, or a list of them. Each folder of the store must be in
// a mount point. Glance would silently omit the metadata of others.
func readMounts(name string, folders []Path) ([]driver.Mount, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, fmt.Errorf("metadata_file: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxMounts))
	if err != nil {
		return nil, fmt.Errorf("metadata_file: %w", err)
	}
	var list []driver.Mount
	if err := json.Unmarshal(b, &list); err != nil {
		var one driver.Mount
		if json.Unmarshal(b, &one) != nil {
			return nil, fmt.Errorf("metadata_file %s: it must be a JSON object with the texts id and mountpoint, or a list of such objects", name)
		}
		list = []driver.Mount{one}
	}
	for _, m := range list {
		if m["id"] == "" || m["mountpoint"] == "" {
			return nil, fmt.Errorf("metadata_file %s: id or mountpoint is missing", name)
		}
	}
	for _, p := range folders {
		if findMount(list, p.Path) == nil {
			return nil, fmt.Errorf("metadata_file %s: none of its mount points contains %s", name, p.Path)
		}
	}
	return list, nil
}

// findMount returns the first mount that contains the path. Unlike in Glance, /mnt/a does not contain /mnt/ab.
func findMount(list []driver.Mount, path string) driver.Mount {
	i := slices.IndexFunc(list, func(m driver.Mount) bool {
		rel, err := filepath.Rel(m["mountpoint"], path)
		return err == nil && filepath.IsLocal(rel)
	})
	if i < 0 {
		return nil
	}
	return list[i]
}

// Metadata returns the entry of the metadata file for a location.
func (f *Driver) Metadata(l backends.Locator) map[string]string {
	u, err := url.Parse(l.Reveal())
	if err != nil {
		return nil
	}
	return maps.Clone(findMount(f.mounts, u.Path))
}

// Place returns the folders.
func (f *Driver) Place() driver.Place {
	return driver.Place{Folders: f.absoluteFolders(), Former: f.FormerPaths, Mounts: f.mounts}
}

// OwnsAt recognizes the files in the folders of a place.
func (*Driver) OwnsAt(p driver.Place) func(backends.Locator) bool {
	return Owns(slices.Concat(p.Folders, p.Former)...)
}

// MetadataAt returns Driver.Metadata for the store at a place.
func MetadataAt(p driver.Place) func(backends.Locator) map[string]string {
	return (&Driver{mounts: p.Mounts}).Metadata
}
