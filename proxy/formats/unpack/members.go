package unpack

import (
	"archive/tar"
	"bufio"
	"errors"
	"fmt"
	"hash"
	"io"
	"math"
	"path"
	"slices"
	"strings"

	"glimpse/registry/base/usertext"
	"glimpse/registry/image"
)

const (
	// maxMembers is the number of files in an archive that can be a disk with its notes. More files are a root file system.
	maxMembers = 32
	// maxEntries also counts folders and links. A root file system can begin with thousands of links.
	maxEntries = 50_000
	// maxPadding is the most data after the end of a tar archive, which is filled up to whole blocks of any size.
	maxPadding = 64 << 20
)

// memberReader reads an archive of files from its start to its end.
type memberReader interface {
	io.Reader // the data of the current member
	// next returns io.EOF after the last member. size is -1 if it is unknown. The name of a folder or a link may be "".
	next() (name string, size int64, err error)
	// links returns the members that have turned out to be links, after next has returned io.EOF.
	links() []string
}

type tarReader struct{ *tar.Reader }

func listTar(r *bufio.Reader) memberReader { return tarReader{tar.NewReader(r)} }

func (t tarReader) links() []string { return nil }

func (t tarReader) next() (string, int64, error) {
	h, err := t.Next()
	if err != nil || h.Typeflag != tar.TypeReg && h.Typeflag != tar.TypeGNUSparse {
		return "", 0, err
	}
	return h.Name, h.Size, nil
}

// role is the purpose of a file in an archive.
type role int

const (
	unknown     role = iota
	notes            // a text or a document
	bootFile         // a kernel or a ramdisk
	namedDisk        // its name is that of a disk
	unnamedDisk      // only its content is that of a disk
)

// member is a file in an archive.
type member struct {
	file
	path  string
	index int
	role  role
}

// listing chooses the disk in an archive. Only the end of the archive shows whether the choice is right, but a large member
// can't wait for that. So the listing reads the first likely member, and compares afterwards.
type listing struct {
	*unpacker
	kind     kind
	depth    int
	takesAny bool // the archive must have one file, which may be anything
	archive  *bufio.Reader
	reader   memberReader
	members  []member
	entries  int
	n        int64       // bytes that were read from members
	listed   int64       // bytes of the members of a tar archive, which skips them without a read
	sums     []hash.Hash // of the member that the caller gets
}

// errOtherMember is the cause if a second pass would find the disk.
var errOtherMember = errors.New("the disk is another member")

// openMembers returns the disk in a tar or zip archive.
func (u *unpacker) openMembers(f file, k kind, depth int, takesAny bool) file {
	l := &listing{unpacker: u, kind: k, depth: depth, takesAny: takesAny}
	l.archive = u.readPacked(f, k, func() int64 { return max(l.n, l.listed) })
	l.reader = k.list(l.archive)
	m, err := l.readUntil(l.isLikely)
	if err == nil { // the listing has counted the bytes already
		l.hashMember(&m)
		m.rest = &layer{unpacker: u, kind: k.name, content: m.rest, n: new(int64), finish: func() error {
			_, err := l.finish(m.index)
			return err
		}}
		return m.file
	}
	if isEnd(err) {
		m, err = l.confirm(-1)
	}
	if err != nil {
		return file{err: u.explain(k.name, err)}
	}
	return m.file
}

// isLikely reports whether a member must be read now. Small members stay in memory.
func (l *listing) isLikely(m member) bool {
	if index, ok := l.chosen[l.depth]; ok || m.isSmall() {
		return m.index == index && !m.isSmall()
	}
	mayBeOnlyFile := m.role == unknown || m.role == bootFile && l.kind.isCommon
	return l.takesAny || m.role >= namedDisk || l.chosen == nil && m.index == 0 && mayBeOnlyFile
}

// readUntil adds members to the list until one is wanted. It returns io.EOF at the end of the archive.
func (l *listing) readUntil(isWanted func(member) bool) (member, error) {
	for {
		name, size, err := l.reader.next()
		if err != nil {
			return member{}, err
		}
		if l.entries++; l.entries > maxEntries {
			return member{}, l.refuse(fmt.Sprintf("more than %d entries, so it is no disk", maxEntries))
		}
		if l.kind.name == "tar" {
			l.listed += min(size, math.MaxInt64/maxEntries)
		}
		content := &layer{unpacker: l.unpacker, kind: l.kind.name, content: l.reader, n: &l.n}
		if name = strings.ReplaceAll(name, `\`, "/"); !isMetadata(name) {
			m := member{file: readHead(path.Base(name), size, content), path: name, index: len(l.members)}
			if m.err != nil {
				return m, m.err
			}
			m.role = roleOf(m.file)
			if l.members = append(l.members, m); len(l.members) > maxMembers {
				return m, l.refuse(fmt.Sprintf("more than %d files, so it is no disk", maxMembers))
			}
			if isWanted(m) {
				return m, nil
			}
			if err := l.readFirmware(m); err != nil {
				return m, err
			}
		}
		if l.kind.name == "zip" { // tar skips the rest by itself, and without the holes of sparse files
			if _, err := io.Copy(io.Discard, content); err != nil {
				return member{}, err
			}
		}
	}
}

// isMetadata detects folders, and the files that macOS adds.
func isMetadata(name string) bool {
	base := path.Base(name)
	return name == "" || strings.HasSuffix(name, "/") || strings.HasPrefix(base, "._") || base == ".DS_Store"
}

var noteEndings = strings.Fields("txt md pdf html json xml ovf mf cert sig asc sign gpg md5 sha1 sha256 sha512 manifest")

func roleOf(f file) role {
	format, _ := DetectFormat(f.head)
	switch k := kindOf(f.head); {
	case format == "raw" && slices.Contains(noteEndings, endingOf(f.name)):
		return notes
	case Options{}.isBootFile(f.name, visibleContent(f.head, k)):
		return bootFile
	case slices.Contains(diskEndings, endingOf(nameOfContent(f.name))):
		return namedDisk
	case format != "raw", hasPartitions(f.head) && !f.isSmall():
		return unnamedDisk
	case k.hasNoDisk, isText(usertext.Decode(f.head)), len(f.head) < sector && !k.isArchive():
		return notes
	}
	return unknown
}

// finish reads the rest of the archive after the member with this index.
func (l *listing) finish(index int) (member, error) {
	if _, err := l.readUntil(func(member) bool { return false }); !isEnd(err) {
		return member{}, err
	}
	return l.confirm(index)
}

// confirm returns the disk after the last member. read is the index of the member that the caller has got, or -1.
func (l *listing) confirm(read int) (member, error) {
	limit := int64(maxTrailer)
	if l.kind.name == "tar" {
		limit = maxPadding
	}
	if err := readTrailer(l.kind.name, l.archive, limit); err != nil {
		return member{}, err
	}
	l.members = slices.DeleteFunc(l.members, func(m member) bool { return slices.Contains(l.reader.links(), m.path) })
	m, err := l.choose()
	if err != nil {
		return m, err
	}
	//mutate:true TestDiskAfterAnotherLargeFileNeedsSecondPass
	if m.index == read || read < 0 && m.isSmall() {
		if read < 0 {
			l.hashMember(&m)
		}
		return m, l.checkManifest(m)
	}
	if l.chosen != nil {
		l.chosen[l.depth] = m.index
	}
	return m, image.Wrap(image.Unsupported, errOtherMember, fmt.Sprintf("The service can't take %s out of the %s archive while "+
		"it arrives. Use glimpse push, or an archive with the disk only. Its files: %s.", quoteName(m.path), l.kind.name, l.names()))
}

// choose returns the disk among all members.
func (l *listing) choose() (member, error) {
	with := func(roles ...role) []member {
		return slices.DeleteFunc(slices.Clone(l.members), func(m member) bool { return !slices.Contains(roles, m.role) })
	}
	disks := with(namedDisk, unnamedDisk)
	switch {
	case len(l.members) == 1 && (l.takesAny || l.members[0].role != notes), l.isOneDocument() && !l.keepsOtherFiles():
		return l.members[0], nil
	case l.takesAny && len(l.members) > 1:
		return member{}, l.refuse("more than one file")
	//mutate:false TestArchiveWithoutOneDiskIsRefusedWithItsMembers
	case len(disks) > 1:
		return member{}, l.refuse("several disks")
	case len(disks) == 0, disks[0].role == unnamedDisk && len(with(unknown)) > 0: // that may be the first part of a split disk
		return member{}, l.refuse("no file with the name of a disk")
	//mutate:false TestArchiveWithoutOneDiskIsRefusedWithItsMembers
	case len(with(bootFile)) > 0 && needsKernel(disks[0].head):
		return member{}, l.refuse("a kernel or a ramdisk, and a disk that can't boot by itself")
	}
	return disks[0], nil
}

// needsKernel reports whether a disk is known to lack a boot sector.
func needsKernel(head []byte) bool {
	format, _ := DetectFormat(head)
	return format == "raw" && !hasPartitions(head) && !kindOf(head).isArchive()
}

func (l *listing) refuse(found string) error {
	err := image.Errorf(image.Unsupported, "The %s archive has %s. Its files: %s.", l.kind.name, found, l.names())
	if l.keepsOtherFiles() && (l.isOneDocument() || l.isFileTree()) {
		err.Err = ErrOtherFile
	}
	return err
}

func (l *listing) names() string {
	var names []string
	for _, m := range l.members {
		names = append(names, quoteName(m.path))
	}
	if len(names) > maxMembers {
		names = append(names[:5], "and more")
	} else if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}
