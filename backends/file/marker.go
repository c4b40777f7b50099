package file

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/vfs/gate"
)

// A folder can be empty or wrong because its file system is not mounted. Then images seem to be lost, and new uploads
// would disappear after the mount. So each folder has a marker file with a random text, which the registry knows.

// MarkerName can't change, because nodes of earlier versions wrote such files into shared folders.
const MarkerName = ".glimpse-shared"

// maxMarker limits the length of a marker.
const maxMarker = 64

// sampleSize is the number of images that the store looks for in a folder without a marker.
const sampleSize = 1000

// Registry stores information about the folders for later starts.
type Registry interface {
	// Marker returns the marker of a folder, or "" if the folder never had one.
	Marker(ctx context.Context, folder string) (string, error)
	// SetMarker stores the marker of a folder unless there is one. It returns the stored one.
	SetMarker(ctx context.Context, folder, text string) (string, error)
	// Files returns the names of the newest images in a folder, at most n.
	Files(ctx context.Context, folder string, n int) ([]string, error)
}

var errUnchecked = errors.New("the registry can't tell whether this is the right folder")

// newFolderError returns the error for an unusable folder.
func newFolderError(format string, args ...any) error {
	return &folderError{fmt.Errorf(format, args...)}
}

type folderError struct{ error }

func (e *folderError) Unwrap() []error {
	return []error{backends.ErrUnavailable, backends.ErrCircuitOpen, e.error}
}

// openRoot sets o.root, and returns an error unless the folder is the correct one. It adds a missing marker to folders with known
// images, and to new ones.
func (s *Store) openRoot(ctx context.Context, o *folderState) error {
	openWith := func(open func(string) (*os.Root, error)) (err error) {
		o.root, err = o.checkGate().Get(ctx, func() (*os.Root, error) { return open(o.path) }, func(late *os.Root) { _ = late.Close() })
		return err
	}
	if s.registry == nil && (s.lookOnly || o.isFormer) {
		return removePath(openWith(os.OpenRoot))
	}
	if s.registry == nil {
		return openWith(createRoot)
	}
	known, err := s.registry.Marker(ctx, o.path)
	if err != nil {
		return newFolderError("%w: %w", errUnchecked, err)
	}
	err = openWith(os.OpenRoot)
	if errors.Is(err, fs.ErrNotExist) && known == "" && !o.isFormer {
		var names []string
		if names, err = s.knownFiles(ctx, o.dir); err == nil && len(names) == 0 {
			err = openWith(createRoot)
		} else if err == nil {
			err = fs.ErrNotExist
		}
	}
	if errors.Is(err, fs.ErrNotExist) && (known != "" || o.isFormer) && s.isVacant(ctx, o.dir) {
		return newVacantError(known)
	}
	if err != nil {
		return newFolderError("the folder can't be opened; is its file system mounted? %w", removePath(err))
	}
	return s.checkMarker(ctx, o, known)
}

func createRoot(path string) (*os.Root, error) {
	if err := os.MkdirAll(path, 0o750); err != nil {
		return nil, err
	}
	return os.OpenRoot(path)
}

func (s *Store) checkMarker(ctx context.Context, o *folderState, known string) error {
	text, err := o.checkGate().Get(ctx, func() (string, error) { return readMarker(o.root) }, nil)
	if errors.Is(err, fs.ErrNotExist) {
		if err := s.checkImages(ctx, o, known); err != nil {
			return err
		}
		// The registry does not know the targets of links. So a marker could land below a missing mount.
		if s.readOnly || o.isFormer && len(o.files) == 0 {
			return nil
		}
		text, err = o.checkGate().Get(ctx, func() (string, error) { return writeMarker(o.root, known) }, nil)
		if err != nil && !gate.HasLeft(err) {
			s.log.Warn("the node can't write to the folder of a store: uploads to it fail, and the next start can't tell whether the folder is mounted. See \"File permissions\" in docs/adopting.md",
				"folder", o.path, "error", err)
			return nil
		}
	}
	if err != nil {
		return newFolderError("the marker %s can't be read: %w", MarkerName, removePath(err))
	}
	if known, err = s.registry.SetMarker(ctx, o.path, text); err != nil {
		return newFolderError("%w: %w", errUnchecked, err)
	}
	//mutate:false TestFolderWithForeignMarkerIsUnused
	if text != known {
		return newFolderError("this is another folder than the one that held the store's images: its marker %s holds %q instead of %q. "+
			"Mount the right file system. If this folder is the right one, write %q into the marker", MarkerName, text, known, known)
	}
	o.marked = true
	return nil
}

// checkImages decides whether a folder without a marker is the correct one.
func (s *Store) checkImages(ctx context.Context, o *folderState, known string) error {
	names, err := s.knownFiles(ctx, o.dir)
	if err != nil {
		return newFolderError("%w: %w", errUnchecked, err)
	}
	for _, name := range names {
		_, err := o.checkGate().Get(ctx, func() (fs.FileInfo, error) { return o.root.Lstat(name) }, nil)
		if err == nil || gate.HasLeft(err) {
			return err
		}
	}
	//mutate:replace TestFolderWithoutMarkerIsUsedOnlyWithKnownImages && => ||
	if known == "" && len(names) == 0 {
		return nil
	}
	if s.isVacant(ctx, o.dir) {
		return newVacantError(known)
	}
	return newFolderError("the folder held the store's images, and now it has neither one of them nor its marker. Mount its file system. "+
		"If the images are lost and the folder is to be used as it is, write %q into the file %s in it", cmp.Or(known, "new"), MarkerName)
}

// isVacant reports whether nobody misses a folder. OpenStack-Helm, for example, enables a store in a temporary folder beside the
// real stores. The folder stays unused all the same: an upload could disappear below a later mount.
func (s *Store) isVacant(ctx context.Context, d *dir) bool {
	if !s.optional && !d.isFormer {
		return false
	}
	names, err := s.knownFiles(ctx, d)
	//mutate:replace TestFolderWithoutImagesRaisesNoAlarm len(names) == 0 => len(names) >= 0
	return err == nil && len(names) == 0
}

func newVacantError(known string) error {
	return newFolderError("%w. To use the folder, mount its file system, or write %q into the file %s in it",
		backends.ErrVacant, cmp.Or(known, "new"), MarkerName)
}

// fileListLifetime is the time for which the list of known files is reused. The query can read the locations of all
// images, and a missing folder is checked every few seconds.
const fileListLifetime = time.Minute

func (s *Store) knownFiles(ctx context.Context, d *dir) ([]string, error) {
	if time.Since(d.filesAt) < fileListLifetime {
		return d.files, nil
	}
	names, err := s.registry.Files(ctx, d.path, sampleSize)
	if err == nil {
		d.files, d.filesAt = names, time.Now()
	}
	return names, err
}

func readMarker(root *os.Root) (string, error) {
	f, err := root.Open(MarkerName)
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxMarker))
	text := strings.TrimSpace(string(b))
	if err == nil && text == "" {
		err = fs.ErrNotExist // a node never writes an empty marker
	}
	return text, err
}

// writeMarker creates the marker, with a known text if possible. It returns that of another node if that was first.
func writeMarker(root *os.Root, text string) (string, error) {
	if text == "" {
		text = rand.Text()
	}
	temp := MarkerName + "-" + rand.Text()
	f, err := root.OpenFile(temp, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return "", err
	}
	defer func() { _ = root.Remove(temp) }() // it has its final name now, or is useless
	_, err = f.WriteString(text + "\n")
	if err = errors.Join(err, f.Chmod(0o644), f.Sync(), f.Close()); err != nil {
		return "", err
	}
	if err := moveFile(root, temp, MarkerName); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return readMarker(root)
}

// removePath returns an error without the path, because paths are part of locations.
func removePath(err error) error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return pe.Err
	}
	if no, ok := errors.AsType[syscall.Errno](err); ok {
		return no
	}
	return err
}
