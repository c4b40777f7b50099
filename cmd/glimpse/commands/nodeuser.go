package commands

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"unsafe"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/registry/sqlstore"

	"golang.org/x/sys/unix"
	"kernel.org/pub/linux/libs/security/libcap/psx"
)

// asNodeUser calls fn. If root runs the command, the files and folders that fn creates belong to the user of the node.
// A file of root could prevent the next start. Every command that opens the node's files must do so in fn.
func asNodeUser(c config.Config, fn func() error) error {
	//mutate:replace TestFilesOfCommandsBelongToNode findNodeUser(c) => nil
	return createFilesAs(findNodeUser(c), fn)
}

// finishAsNodeUser is asNodeUser for the last step of a command. It keeps the ids afterwards: a change of ids waits for all
// threads, and fn can leave a thread behind in a silent folder.
func finishAsNodeUser(c config.Config, fn func() error) error {
	if u := findNodeUser(c); u != nil {
		tryFileUser(u)
	}
	return fn()
}

// dropRoot ends the rights of root for good, if data_dir belongs to the node's user. So the commands for stores meet the same
// permissions as the node.
func dropRoot(c config.Config) error {
	u := findNodeUser(c)
	if u == nil || !exists(c.DataDir) || findOwner(c.DataDir) == nil {
		return nil
	}
	return errors.Join(syscall.Setgroups(groupsOf(u)), syscall.Setgid(int(u.Gid)), syscall.Setuid(int(u.Uid)))
}

// findNodeUser returns nil unless root runs the command and another user runs the node. The lock file belongs to the user
// of the first start. Before that start, only the folders that were prepared for the node show its user.
func findNodeUser(c config.Config) *syscall.Credential {
	//mutate:false TestCommandsForNodeOfRootStayRoot
	if lock := datadir.LockFile(c.DataDir); exists(lock) {
		return findOwner(lock)
	}
	folders := []string{c.DataDir}
	if path, ok := sqlstore.SQLitePath(c.Registry.URL.Reveal()); ok {
		folders = append(folders, filepath.Dir(path))
	}
	if !exists(c.DataDir) { // the folder above it says less
		slices.Reverse(folders)
	}
	for _, folder := range folders {
		if u := findOwner(folder); u != nil {
			return u
		}
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// findOwner returns the owner of an absolute path, or of the nearest folder above a missing one. It returns nil if that is
// root, or if root does not run the command.
func findOwner(path string) *syscall.Credential {
	for !exists(path) && path != filepath.Dir(path) {
		path = filepath.Dir(path)
	}
	var st unix.Stat_t
	if os.Geteuid() != 0 || unix.Stat(path, &st) != nil || st.Uid == 0 {
		return nil
	}
	if u, err := user.LookupId(strconv.Itoa(int(st.Uid))); err == nil { // containers may have no such user
		if c, err := credentialOf(u); err == nil {
			return c
		}
	}
	return &syscall.Credential{Uid: st.Uid, Gid: st.Gid}
}

func groupsOf(u *syscall.Credential) (groups []int) {
	for _, g := range u.Groups {
		groups = append(groups, int(g))
	}
	return groups
}

// createFilesAs calls fn, and u owns all files that the process creates meanwhile. nil changes nothing. The process keeps
// the rights of root, so it still reads the operator's keys and opens low ports.
func createFilesAs(u *syscall.Credential, fn func() error) (err error) {
	if u == nil {
		return fn()
	}
	groups, err := syscall.Getgroups()
	if err != nil {
		return err
	}
	if !tryFileUser(u) {
		return fn()
	}
	defer func() { err = errors.Join(err, setFileUser(0, os.Getegid(), groups)) }()
	return fn()
}

// tryFileUser only warns after an error: a container can forbid the change, and its node may run as root.
func tryFileUser(u *syscall.Credential) bool {
	err := setFileUser(int(u.Uid), int(u.Gid), groupsOf(u))
	if err != nil {
		fmt.Fprintf(os.Stderr, "glimpse: warning: new files belong to root, and not to the user %d: %v\n", u.Uid, err)
	}
	return err == nil
}

// setFileUser sets the ids with which all threads use files. The kernel then drops the capabilities for files, so the function
// takes them again. Unlike the package syscall, psx also reaches the threads of a build with Ceph's C library.
func setFileUser(uid, gid int, groups []int) error {
	header, capabilities := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
	if err := unix.Capget(&header, &capabilities[0]); err != nil {
		return err
	}
	if err := syscall.Setgroups(groups); err != nil {
		return err
	}
	_, _, _ = psx.Syscall3(unix.SYS_SETFSGID, uintptr(gid), 0, 0) // these two calls report no errors
	_, _, _ = psx.Syscall3(unix.SYS_SETFSUID, uintptr(uid), 0, 0)
	_, _, errno := psx.Syscall3(unix.SYS_CAPSET, uintptr(unsafe.Pointer(&header)), uintptr(unsafe.Pointer(&capabilities)), 0)
	if errno != 0 {
		return errno
	}
	return nil
}
