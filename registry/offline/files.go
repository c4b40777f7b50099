package offline

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"glimpse/registry"
	"glimpse/registry/base/vfs"
)

const (
	stateFile      = "state"
	tempFile       = "new"
	imagePrefix    = "image-"
	manifestPrefix = "manifest-"

	// startReaders read at once, so that a start does not wait for the disk thousands of times in a row.
	startReaders = 16

	// format is part of the key, so a version with another format ignores the files.
	format = "glimpse offline records 1 "
)

// keyRounds slows down guessing the password of the database from a file. Tests lower it.
var keyRounds = 100_000

func (c Config) newCipher() (cipher.AEAD, error) {
	//mutate:replace TestFilesOfOthersAreNotTrusted c.Login.Reveal() => ""
	key, err := pbkdf2.Key(sha256.New, c.Login.Reveal(), []byte(format+c.NodeID), keyRounds, 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// nameLocked returns the name of the file for an image id or a content key.
func (r *Records) nameLocked(prefix, id string) string {
	sum := sha256.Sum256([]byte(r.state.Generation + keyOf(id)))
	return prefix + hex.EncodeToString(sum[:16])
}

func (r *Records) path(name string) string { return filepath.Join(r.config.Dir, name) }

// readFolder runs before any other goroutine knows r.
func (r *Records) readFolder() error {
	names, err := r.config.FS.ReadDir(r.config.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || len(names) == 0 {
		return err
	}
	for _, name := range names {
		r.obsolete[name] = true
	}
	var saved state
	if err := r.readFile(stateFile, &saved); err != nil {
		return err
	}
	//mutate:false TestFilesOfOthersAreNotTrusted
	if saved.Epoch != r.config.Epoch {
		return errors.New("the previous start of this node has not maintained them")
	}
	//mutate:false TestRecordsThatMissedInvalidationsAreNotServed
	if !saved.Informed && r.config.Lease < registry.InvalidationTime { // the files of images stay obsolete
		names = slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(name, imagePrefix) })
	}
	r.state = saved
	r.state.Informed = true
	r.state.Confirmed = saved.Confirmed.advance(r.now())
	var readers sync.WaitGroup
	for part := range slices.Chunk(names, len(names)/startReaders+1) {
		readers.Go(func() {
			for _, name := range part {
				r.adoptFile(name)
			}
		})
	}
	readers.Wait()
	return nil
}

// adoptFile leaves a file obsolete if the file is damaged or unknown. Manifests are checked at their use.
func (r *Records) adoptFile(name string) {
	var f imageFile
	isImage := name != stateFile && !strings.HasPrefix(name, manifestPrefix)
	if isImage && r.readFile(name, &f) != nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if isImage {
		if name != r.nameLocked(imagePrefix, f.Record.ID) { // of another generation
			return
		}
		r.addLocked(f.entry())
	}
	delete(r.obsolete, name)
	r.files[name] = true
}

var errDamaged = errors.New("a file is damaged, or belongs to another registry.url")

// isLost reports whether another attempt of readFile would fail too.
func isLost(err error) bool { return errors.Is(err, errDamaged) || errors.Is(err, fs.ErrNotExist) }

func (r *Records) readFile(name string, value any) error {
	aead, err := r.cipher()
	if err != nil {
		return err
	}
	b, err := vfs.ReadFile(r.config.FS, r.path(name), 2*maxManifestBytes)
	if err != nil {
		return err
	}
	if b, err = aead.Open(nil, nil, b, []byte(name)); err != nil {
		return errDamaged
	}
	return json.Unmarshal(b, value)
}

// The following functions run in the gate.

// writeFile replaces a file. The name is durable after the next SyncDir.
func (r *Records) writeFile(name string, value any) error {
	aead, err := r.cipher()
	if err != nil {
		return err
	}
	b, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return vfs.Replace(r.config.FS, r.path(tempFile), r.path(name), true, aead.Seal(nil, nil, b, []byte(name)))
}

// addFile writes a new file, unless the entry that needs the file has been invalidated.
func (r *Records) addFile(name string, value any, of *entry) error {
	r.mu.Lock()
	//mutate:replace TestAcknowledgedInvalidationSurvivesCrash r.images[keyOf(of.Record.ID)] == of => true
	wanted := r.images[keyOf(of.Record.ID)] == of && !r.obsolete[name]
	if wanted {
		r.files[name] = true // from now on, an invalidation waits for this call
	}
	r.mu.Unlock()
	if !wanted {
		return nil
	}
	err := r.writeFile(name, value)
	if err != nil {
		r.retire(name)
	}
	return err
}

func (r *Records) retire(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.retireLocked(name)
}

func (r *Records) removeObsolete() error {
	r.mu.Lock()
	names := slices.Collect(maps.Keys(r.obsolete))
	r.mu.Unlock()
	if len(names) == 0 {
		return nil
	}
	for _, name := range names {
		if err := r.config.FS.Remove(r.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	//mutate:replace TestAcknowledgedInvalidationSurvivesCrash r.syncDir() => error(nil)
	if err := r.syncDir(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range names {
		delete(r.obsolete, name)
	}
	return nil
}

func (r *Records) syncDir() error { return r.config.FS.SyncDir(r.config.Dir) }

// writeState confirms all files in the folder. So the files that the comparison has rejected go first.
func (r *Records) writeState() error {
	r.mu.Lock()
	r.state.Confirmed = r.state.Confirmed.advance(r.now())
	s := r.state
	s.Values = maps.Clone(s.Values)
	r.hasNews = false
	r.mu.Unlock()
	//mutate:replace TestSickFolderConfirmsNothing r.removeObsolete() => error(nil)
	if err := r.removeObsolete(); err != nil || !s.Confirmed.exists() {
		return err
	}
	if err := r.ensureFolder(); err != nil {
		return err
	}
	if err := r.writeFile(stateFile, s); err != nil {
		return err
	}
	r.mu.Lock()
	r.files[stateFile] = true
	r.mu.Unlock()
	return r.syncDir()
}

// ensureFolder also notices that an operator has removed the files.
func (r *Records) ensureFolder() error {
	switch f, err := r.config.FS.Open(r.path(stateFile)); {
	case err == nil:
		return f.Close()
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	r.mu.Lock()
	for name := range r.files {
		r.retireLocked(name)
	}
	r.mu.Unlock()
	return errors.Join(r.config.FS.MkdirAll(r.config.Dir), r.config.FS.SyncDir(filepath.Dir(r.config.Dir)), r.removeObsolete())
}
