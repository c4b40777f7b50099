package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"glimpse/backends/file"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/diagnosis"
)

// remedyFor returns the remedy of a check for this error.
func remedyFor(err error, usual string) string {
	if errors.Is(err, syscall.EROFS) {
		return "under systemd, add the folder to ReadWritePaths (systemctl edit glimpse) and restart the node; else mount the folder writable"
	}
	return usual
}

// The check opens openedFiles of the newest listedFiles images. The older ones can come from Glance, with another owner.
const (
	listedFiles = 1000
	openedFiles = 50
)

// tryOpen opens and closes a path in the folder of a store.
func tryOpen(ctx context.Context, folder, path string) error {
	refusal, err := file.Inspect(ctx, folder, func() error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return f.Close()
	})
	return errors.Join(refusal, err)
}

// findUnreadableFiles opens a sample of the image files in the folders of a store. The node's own test object proves nothing
// about files that another user has written.
func (n Node) findUnreadableFiles(ctx context.Context, store string, folders []string, r *Report) {
	ctx, cancel := context.WithTimeout(ctx, searchTime/2)
	defer cancel()
	for _, folder := range folders {
		names, err := n.FilesIn(ctx, n.DB, folder, listedFiles)
		if err != nil {
			r.Skip("whether the node may read the image files of the store " + store + ", because the database has not named them")
			return
		}
		for i := 0; i < len(names) && ctx.Err() == nil; i += 1 + (len(names)-1)/openedFiles {
			path := filepath.Join(folder, names[i])
			if errors.Is(tryOpen(ctx, folder, path), fs.ErrPermission) {
				r.Find(FilesUnreadable, store,
					fmt.Sprintf("the node's user (id %d) may not read image files of the store %s, such as %s", os.Geteuid(), store, path),
					"add the user to the group of these files and restart the node, or correct their owner and mode")
				return
			}
		}
	}
}

// findOpenKeys finds private keys that every user of the machine can read. A container has no other users, and Kubernetes mounts
// secrets with the mode 0644.
func findOpenKeys(c config.Config, inContainer bool, r *Report) {
	files := map[string]string{
		"cluster.tls.key": c.Cluster.TLS.Key, "cluster.keyring_file": c.Cluster.KeyringFile,
		"listen.tls.key": c.Listen.TLS.Key, "listen.ops_tls.key": c.Listen.OpsTLS.Key,
	}
	for _, key := range slices.Sorted(maps.Keys(files)) {
		path, err := filepath.EvalSymlinks(files[key])
		if err == nil {
			path, err = filepath.Abs(path)
		}
		switch {
		case files[key] == "" || err != nil || !othersMay(path, 0o004):
		case inContainer || !othersReach(filepath.Dir(path)):
			r.Note("the mode of the file in " + key + " lets all users read it; only its folder or its container protects it")
		default:
			r.Add(diagnosis.Problem{
				Kind: KeyReadable, Subject: key, Cause: "all users of the machine can read the secret key in " + key,
				Remedy: "run chmod o-r " + path + ", and let the node's user own the file; replace the key if you don't trust these users",
			})
		}
	}
}

func othersMay(path string, right fs.FileMode) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&right != 0
}

func othersReach(folder string) bool {
	parent := filepath.Dir(folder)
	return othersMay(folder, 0o001) && (parent == folder || othersReach(parent))
}
