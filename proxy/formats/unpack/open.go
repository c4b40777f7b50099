package unpack

import (
	"bytes"
	"context"
	"errors"
	"io"

	"glimpse/registry/base/usertext"
	"glimpse/registry/image"
)

const (
	// HeadSize is the number of bytes that show what a file is.
	HeadSize = 128 << 10
	// maxLayers limits the archives in archives. A tar.xz file has two layers.
	maxLayers = 4
)

// Options describe a file.
type Options struct {
	Name   string // without a folder; "": unknown
	Size   int64  // bytes; -1: unknown
	Format string // the disk_format that the user has declared; "": the content must fit the name instead
	Limits
	// FoundUEFI is called if the description in an OVA says that the guest boots with UEFI. With nil, nothing reads it.
	FoundUEFI func()
}

// Verdict says what a file is.
type Verdict struct {
	Format     string // disk_format; "" for an archive that was not unpacked
	IsArchive  bool   // the file is not the disk itself
	IsBootFile bool   // a kernel or a ramdisk
}

// Disk reads the disk, the kernel or the ramdisk in a file.
type Disk struct {
	io.Reader
	Verdict
}

// unpacker has the state of one pass over a file.
type unpacker struct {
	Options
	ctx     context.Context // each read of each layer asks it, because an inner layer can work for long without input
	source  *source
	failure error // the first error of any layer; it explains the errors of the layers that read from this one
	windows int   // layers that need a window
	// chosen has the index of the disk for each depth at which an earlier pass has missed it. nil: there is only one pass.
	chosen map[int]int
}

// file is the source, or the content of an archive.
type file struct {
	name string
	size int64 // as announced; the file may be larger; -1: unknown
	head []byte
	rest io.Reader // repeats its error
	err  error     // of reading the head
}

func readHead(name string, size int64, r io.Reader) file {
	var head bytes.Buffer
	_, err := head.ReadFrom(io.LimitReader(r, HeadSize))
	return file{name: name, size: size, head: head.Bytes(), rest: r, err: err}
}

// reader reads the file from its start. Only one reader of a file may get beyond the head.
func (f file) reader() io.Reader { return io.MultiReader(bytes.NewReader(f.head), f.rest) }

// isSmall reports whether the head is the whole file.
func (f file) isSmall() bool { return len(f.head) < HeadSize }

func begin(ctx context.Context, r io.Reader, o Options) (*unpacker, file) {
	u := &unpacker{Options: o, ctx: ctx}
	u.source = &source{unpacker: u, from: r}
	return u, readHead(o.Name, o.Size, u.source)
}

// Look judges a file without unpacking it. r may end after HeadSize bytes, but then only the name may show a compressed kernel.
// Look needs no context: it reads a few MiB at most, and decompresses only one head.
func Look(r io.Reader, o Options) (Verdict, error) {
	u, f := begin(context.Background(), io.LimitReader(r, HeadSize+maxRecording+1), o)
	if f.err != nil {
		return Verdict{}, f.err
	}
	k := kindOf(f.head)
	if _, isBootFile := u.lookInside(&f, k); isBootFile || !u.mustUnpack(f, k) {
		return u.judge(f, k, isBootFile, false)
	}
	return Verdict{IsArchive: true}, nil
}

// StartSize is the number of bytes that show the disk in a usual archive.
const StartSize = 4 << 20

// PacksDisk reports whether the first StartSize bytes of a file show an archive with a disk.
func PacksDisk(ctx context.Context, r io.Reader, o Options) bool {
	o.Size, o.Format = -1, ""
	u, f := begin(ctx, io.LimitReader(r, StartSize), o)
	u.chosen = map[int]int{} // a member counts only if it looks like a disk
	disk, err := u.open(f, 0)
	if err != nil || !disk.IsArchive || disk.IsBootFile {
		return false
	}
	return !isText(usertext.Decode(readHead("", -1, io.LimitReader(disk, sector)).head))
}

// Open returns the disk in a file that can be read only once.
func Open(ctx context.Context, r io.Reader, o Options) (Disk, error) {
	u, f := begin(ctx, r, o)
	return u.open(f, 0)
}

func (u *unpacker) open(f file, depth int) (Disk, error) {
	if f.err != nil {
		return Disk{}, f.err
	}
	k := kindOf(f.head)
	content, isBootFile := u.lookInside(&f, k)
	//mutate:replace TestKernelsAndRamdisksStayUnchanged isBootFile || =>
	if isBootFile || !u.mustUnpack(f, k) {
		v, err := u.judge(f, k, isBootFile, depth > 0)
		if err != nil || depth == 0 {
			return Disk{f.reader(), v}, err
		}
		return u.limitDisk(f, v)
	}
	switch {
	case depth == maxLayers:
		return Disk{}, image.Errorf(image.Unsupported, "The file has more than %d archives in each other.", maxLayers)
	case k.list != nil:
		content = u.openMembers(f, k, depth, false)
	case k.decompress == nil:
		return Disk{}, unsupportedArchive(f, k)
	}
	return u.open(content, depth+1)
}

// mustUnpack reports whether a file is an archive that is of no use as an image.
func (o Options) mustUnpack(f file, k kind) bool {
	return k.isArchive() && (!k.isPackage || o.isSureMistake(f, false))
}

// lookInside begins to decompress a file, and reports whether it is a kernel or a ramdisk. If so, f can still be read from its
// start. If not, only the content can be read.
func (u *unpacker) lookInside(f *file, k kind) (content file, isBootFile bool) {
	if k.decompress == nil {
		return file{}, u.isBootFile(f.name, visibleContent(f.head, k))
	}
	kept := &recorder{from: f.rest}
	f.rest = kept
	content = u.decompress(*f, k)
	rest, canRewind := kept.stop()
	if canRewind && u.isBootFile(f.name, content.head) { // also after an error: a ramdisk can consist of several archives
		f.rest = rest
		return file{}, true
	}
	return content, false
}

// Decompress removes only one gzip, zstd, xz or zip archive, and does not judge the content. Other files stay as they are.
func Decompress(ctx context.Context, r io.Reader, o Options) (Disk, error) {
	u, f := begin(ctx, r, o)
	switch k := kindOf(f.head); {
	case f.err != nil || !k.isCommon:
		return Disk{Reader: f.reader()}, f.err
	case k.list != nil:
		f = u.openMembers(f, k, 0, true)
	default:
		f = u.decompress(f, k)
	}
	if f.err != nil {
		return Disk{}, f.err
	}
	return u.limitDisk(f, Verdict{IsArchive: true})
}

// maxRecording is more than any compression needs for HeadSize bytes. bzip2 needs a block of 900 kB.
const maxRecording = 2 << 20

// recorder keeps a copy of the bytes that it has read, up to maxRecording.
type recorder struct {
	from      io.Reader
	kept      []byte
	isStopped bool
}

func (r *recorder) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if len(r.kept)+n > maxRecording {
		r.stop()
	}
	if !r.isStopped {
		r.kept = append(r.kept, p[:n]...)
	}
	return n, err
}

// stop returns a reader that begins where the recorder has begun, unless too much was read.
func (r *recorder) stop() (again io.Reader, ok bool) {
	again, ok = io.MultiReader(bytes.NewReader(r.kept), r.from), !r.isStopped
	r.kept, r.isStopped = nil, true
	return again, ok
}

// errNeedsXz is the cause if the program xz may be able to unpack an archive.
var errNeedsXz = errors.New("a current version of the program xz reads it")

func unsupportedArchive(f file, k kind) error {
	err := image.Errorf(image.Unsupported, "%s is a %s archive, which Glimpse can't unpack.", quoteName(f.name), k.name)
	if k.name == "lzip" {
		err.Err = errNeedsXz
	}
	return err
}
