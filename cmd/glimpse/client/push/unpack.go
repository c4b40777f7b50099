package push

import (
	"archive/tar"
	"archive/zip"
	"compress/bzip2"
	"context"
	"errors"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/importing/plugins"
)

const (
	// maxLayers limits the archives in archives. A tar.xz file has two layers.
	maxLayers = 3
	// maxMembers is the number of files in an archive that can be a disk with its notes. More files are a root file system.
	maxMembers = 32
	// keepBytes ends the errors for which the user may know better.
	keepBytes = "To upload the file as it is, set --disk-format or --container-format"
)

// archiveFormat is a kind of file from which no guest boots.
type archiveFormat struct {
	name   string
	offset int
	magic  string
	// open returns the content and its name. nil: push can't unpack the format.
	open func(ctx context.Context, f localFile) (io.Reader, string, error)
}

var archiveFormats = []archiveFormat{
	{"gzip", 0, "\x1f\x8b\x08", openCompressed},
	{"xz", 0, "\xfd7zXZ\x00", openCompressed},
	{"zstd", 0, "\x28\xb5\x2f\xfd", openCompressed},
	{"bzip2", 4, "1AY&SY", openBzip2},
	{"zip", 0, "PK\x03\x04", openZip},
	{"tar", 257, "ustar", openTar},
	{"7z", 0, "7z\xbc\xaf\x27\x1c", nil},
	{"rar", 0, "Rar!\x1a\x07", nil},
	{"lz4", 0, "\x04\x22\x4d\x18", nil},
	{"lzip", 0, "LZIP\x01", nil},
	{"lzop", 0, "\x89LZO\x00", nil},
	{"cpio", 0, cpioMagic, nil},
}

var (
	// diskFormatEndings are the endings of names that are also a disk_format.
	diskFormatEndings = []string{"qcow2", "raw", "iso", "vmdk", "vhdx", "vdi"}
	diskEndings       = append([]string{"img", "qcow", "vhd"}, diskFormatEndings...)
	archiveEndings    = strings.Fields("gz tgz xz txz zst zstd bz2 tbz2 zip tar ova 7z rar lz4 lz lzo lzma")
	webPage           = regexp.MustCompile(`(?i)^\x{FEFF}?\s*<(!doctype html|html|head|\?xml)`)
)

func endingOf(name string) string { return strings.ToLower(strings.TrimPrefix(path.Ext(name), ".")) }

// head returns the start of the file. Errors of the disk show when all data is read.
func (f localFile) head() string {
	b := make([]byte, 512)
	n, _ := f.ReadAt(b, 0)
	return string(b[:n])
}

// archiveFormat returns nil if the file is no archive.
func (f localFile) archiveFormat() *archiveFormat {
	head := f.head()
	for i, a := range archiveFormats {
		if len(head) > a.offset && strings.HasPrefix(head[a.offset:], a.magic) {
			return &archiveFormats[i]
		}
	}
	return nil
}

// unpack replaces an archive by the disk in it.
func (r *Request) unpack(ctx context.Context, f *localFile) error {
	for layer := 0; ; layer++ {
		format := f.archiveFormat()
		if format == nil {
			return nil
		}
		if format.open == nil || layer == maxLayers {
			return imageapi.Errorf(imageapi.Usage, "%q is a %s archive, which push can't unpack. %s", f.name, format.name, keepBytes)
		}
		r.BeginStep("unpacking", -1)
		var disk localFile
		content, name, err := format.open(ctx, *f)
		if err == nil {
			disk, err = r.saveTemporarily(ctx, name, content)
		}
		if err != nil && ctx.Err() == nil {
			err = imageapi.Wrap(imageapi.WrongData, err, "can't unpack the "+format.name+" archive "+f.name)
		}
		if err != nil {
			return err
		}
		f.close()
		*f = disk
	}
}

// nameOfContent returns the name of a compressed file without its last ending.
func nameOfContent(name string) string {
	if slices.Contains(archiveEndings, endingOf(name)) {
		return strings.TrimSuffix(name, path.Ext(name))
	}
	return name
}

// openCompressed unpacks like a node, with the same limits and the same tests for incomplete archives.
func openCompressed(ctx context.Context, f localFile) (io.Reader, string, error) {
	pipeline, err := plugins.New(plugins.Config{Plugins: []string{"image_decompression"}})
	if err != nil {
		return nil, "", err
	}
	d, err := pipeline.Apply(ctx, plugins.Data{Body: io.NopCloser(f.reader()), Size: f.Size()}, nil)
	return d.Body, nameOfContent(f.name), err
}

func openBzip2(_ context.Context, f localFile) (io.Reader, string, error) {
	return bzip2.NewReader(f.reader()), nameOfContent(f.name), nil
}

func openZip(_ context.Context, f localFile) (io.Reader, string, error) {
	archive, err := zip.NewReader(f, f.Size())
	if err != nil {
		return nil, "", err
	}
	files := slices.DeleteFunc(archive.File, func(m *zip.File) bool { return !m.Mode().IsRegular() })
	var names []string
	for _, m := range files {
		names = append(names, m.Name)
	}
	i, err := chooseDisk(f.name, names)
	if err != nil {
		return nil, "", err
	}
	content, err := files[i].Open()
	return content, path.Base(names[i]), err
}

func openTar(_ context.Context, f localFile) (io.Reader, string, error) {
	var names []string
	for archive := tar.NewReader(f.reader()); len(names) <= maxMembers; {
		name, err := nextFile(archive)
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, "", err
		}
		names = append(names, name)
	}
	i, err := chooseDisk(f.name, names)
	if err != nil {
		return nil, "", err
	}
	archive := tar.NewReader(f.reader())
	for range i + 1 {
		if _, err := nextFile(archive); err != nil {
			return nil, "", err
		}
	}
	return archive, path.Base(names[i]), nil
}

// nextFile skips folders and links.
func nextFile(archive *tar.Reader) (name string, err error) {
	for {
		h, err := archive.Next()
		if err != nil {
			return "", err
		}
		if h.Typeflag == tar.TypeReg || h.Typeflag == tar.TypeGNUSparse {
			return h.Name, nil
		}
	}
}

// chooseDisk returns the index of the only file, or of the only one with the name of a disk.
func chooseDisk(archive string, names []string) (int, error) {
	var disks []string
	for _, name := range names {
		isMetadata := strings.HasPrefix(path.Base(name), "._") // macOS adds such a file for each real one
		if len(names) == 1 || !isMetadata && slices.Contains(diskEndings, endingOf(nameOfContent(name))) {
			disks = append(disks, name)
		}
	}
	switch {
	case len(names) > maxMembers:
		return 0, imageapi.Errorf(imageapi.Usage, "the archive %q has more than %d files, so it is no disk. %s", archive, maxMembers, keepBytes)
	case len(disks) == 0:
		return 0, imageapi.Errorf(imageapi.Usage, "the archive %q has no file with the name of a disk. %s", archive, keepBytes)
	case len(disks) > 1:
		return 0, imageapi.Errorf(imageapi.Usage, "the archive %q has several disks: %q. Unpack the one that you need", archive, disks)
	}
	return slices.Index(names, disks[0]), nil
}

// checkName returns an error if the content of a file contradicts its name. The file is no archive, or a kernel or a ramdisk.
// Endings such as img promise no format.
func checkName(f localFile, format string, isBootFile bool) error {
	ending, found := endingOf(f.name), "has the format "+format
	isRawVMDK := format == "raw" && strings.HasSuffix(f.name, "-flat.vmdk")
	switch {
	case webPage.MatchString(f.head()):
		found = "is a web page or another XML text"
	case f.Size() == 0 && (isBootFile || slices.Contains(diskEndings, ending)):
		found = "is empty"
	case slices.Contains(archiveEndings, ending) && !isBootFile:
		found = "is no archive that push knows"
	case ending == format, ending == "raw", isRawVMDK, !slices.Contains(diskFormatEndings, ending):
		return nil
	}
	return imageapi.Errorf(imageapi.WrongData, "%q is not what its name says: the content %s. %s", f.name, found, keepBytes)
}
