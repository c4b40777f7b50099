package pull

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// Windows drives, SMB shares and the shared folders of virtual machines can lack modes and syncs. Tests replace these
// calls.
var (
	chmod = (*os.File).Chmod
	fsync = (*os.File).Sync
)

// keepReaders gives the part file the mode of the file that it replaces, plus some rights of its owner. If the file
// system refuses that, the part file must already admit no further user.
func (p *partFile) keepReaders(ownRights fs.FileMode) error {
	if p.former == nil {
		return nil
	}
	want := p.former.Mode().Perm() | ownRights
	refusal := chmod(p.file, want)
	if refusal == nil {
		return nil
	}
	have, err := p.file.Stat()
	if err != nil {
		return err
	}
	hasOtherOwner := ownerOf(have) != os.Geteuid() && ownerOf(have) != ownerOf(p.former)
	//mutate:false TestPrivateFileStaysPrivateWithoutChmod
	if have.Mode().Perm()&^want&0o066 != 0 || hasOtherOwner {
		return fmt.Errorf("the download would be open to more users than %s is: %w; remove %s, or name another file",
			p.target, refusal, p.file.Name())
	}
	return nil
}

func ownerOf(file fs.FileInfo) int { return int(file.Sys().(*syscall.Stat_t).Uid) }

// syncFile succeeds on a file system that has no sync.
func syncFile(f *os.File) error {
	err := fsync(f)
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// syncFolder leaves out a folder that the user may not list, because a sync needs that right.
func syncFolder(name string) error {
	dir, err := os.Open(name)
	if errors.Is(err, fs.ErrPermission) {
		return nil
	}
	if err != nil {
		return err
	}
	defer dir.Close()
	return syncFile(dir)
}

// replaceFile writes a new file, and follows no link that another user has put in its place.
func replaceFile(name string, data []byte) error {
	if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, syncFile(f), f.Close())
}
