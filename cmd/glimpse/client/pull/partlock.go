package pull

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// flock is replaced by tests.
var flock = unix.Flock

// lock keeps other downloads away from the part file. Some file systems have no locks, such as NFS without its lock service.
// There, the file FILE.part.lock names the process that writes.
func (p *partFile) lock() error {
	//mutate:replace TestConcurrentDownloadsToOneFileAreRefused unix.LOCK_EX => unix.LOCK_SH
	err := flock(int(p.file.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return busyError(p.target)
	}
	if err == nil {
		return nil
	}
	name := p.file.Name() + ".lock"
	host, _ := os.Hostname() // without a name, only the user can remove the file of a killed download
	if hasEnded(name, host) {
		_ = os.Remove(name) // the next step reports a file that has stayed
	}
	//mutate:replace TestDownloadWorksOnFileSystemWithoutLocks |os.O_EXCL =>
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%w; if no other download runs, remove %s", busyError(p.target), name)
	}
	if err != nil {
		return err
	}
	p.lockFile = name
	_, err = fmt.Fprintln(f, os.Getpid(), host)
	return errors.Join(err, f.Close())
}

// hasEnded reports whether a lock file names a process of this host that no longer runs.
func hasEnded(name, host string) bool {
	// Other users may have put a pipe or a link there.
	f, err := os.OpenFile(name, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return false
	}
	text := make([]byte, 512)
	n, _ := f.Read(text) // a text that is missing names no process
	number, owner, _ := strings.Cut(strings.TrimSpace(string(text[:n])), " ")
	pid, err := strconv.Atoi(number)
	return err == nil && pid > 0 && host != "" && owner == host && errors.Is(unix.Kill(pid, 0), unix.ESRCH)
}

func (p *partFile) unlock() {
	if p.lockFile != "" {
		_ = os.Remove(p.lockFile) // if this fails, the next download finds that this process has ended
		p.lockFile = ""
	}
}
