package unpack

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"glimpse/proxy/formats/inspect"
	"glimpse/registry/image"
)

var (
	// formatEndings are the endings of names that are also a disk_format.
	formatEndings  = []string{"qcow2", "raw", "iso", "vmdk", "vhdx", "vdi"}
	diskEndings    = append([]string{"img", "qcow", "vhd"}, formatEndings...)
	archiveEndings = strings.Fields("gz tgz xz txz zst zstd tzst bz2 tbz tbz2 zip tar ova 7z rar lz4 lz lzo lzma")
)

func endingOf(name string) string { return strings.ToLower(strings.TrimPrefix(path.Ext(name), ".")) }

// FormatInName returns the disk_format with which a name ends, or "".
func FormatInName(name string) string {
	if ending := endingOf(name); slices.Contains(formatEndings, ending) {
		return ending
	}
	return ""
}

// IsArchiveName reports whether a name has the ending of an archive.
func IsArchiveName(name string) bool { return slices.Contains(archiveEndings, endingOf(name)) }

// IsDisk reports whether the formats of an image stand for a disk, and not for a kernel, a ramdisk or a container.
func IsDisk(diskFormat, containerFormat string) bool {
	return containerFormat == "bare" && slices.Contains(diskEndings, diskFormat)
}

// nameOfContent returns the name of a compressed file without its last ending.
func nameOfContent(name string) string {
	if IsArchiveName(name) {
		return strings.TrimSuffix(name, path.Ext(name))
	}
	return name
}

// quoteName returns the subject of a message.
func quoteName(name string) string {
	if name == "" {
		return "The file"
	}
	return fmt.Sprintf("%.100q", name)
}

// DetectFormat returns the disk_format of a file that begins with head, which has HeadSize bytes unless the file is shorter.
func DetectFormat(head []byte) (string, error) {
	i := inspect.New()
	_, _ = i.Write(head) // never fails
	switch r := i.Finish(); {
	case r.Ambiguous:
		return "", image.Errorf(image.Unsupported, "The disk format of the file is ambiguous: %s.", r.Format)
	//mutate:replace cmd/tests/compat.TestBehaviourMatchesLastRelease/push "gpt" => "mbr"
	case r.Format == "gpt":
		return "raw", nil
	default:
		return r.Format, nil
	}
}

// judge decides about a file that is not unpacked any further.
func (u *unpacker) judge(f file, k kind, isBootFile, isUnpacked bool) (Verdict, error) {
	format, err := DetectFormat(f.head)
	v := Verdict{Format: format, IsArchive: isUnpacked, IsBootFile: isBootFile}
	if err != nil && u.Format != "" { // the checks of the upload decide
		return v, nil
	} else if err != nil {
		return v, err
	}
	ending := endingOf(f.name)
	suggestsDisk := u.Format != "" || isUnpacked || isBootFile || slices.Contains(diskEndings, ending) || IsArchiveName(f.name)
	found := ""
	switch {
	case k.hasNoDisk, k.isPackage && !isBootFile:
		found = k.name
	case len(f.head) == 0:
		found = "empty"
	case format == "raw":
		found = describeText(f, suggestsDisk)
	}
	//mutate:false TestFilesWithoutDiskAreRefused
	if found != "" && u.isSureMistake(f, isBootFile) {
		return v, image.Errorf(image.Invalid, "%s is no disk: the content is %s.", quoteName(f.name), found)
	}
	if found != "" && isUnpacked && u.keepsOtherFiles() {
		return v, image.Wrap(image.Unsupported, ErrOtherFile, "The archive has no disk.")
	}
	return v, u.checkFormat(f.name, v)
}

// checkFormat returns an error if the content contradicts the declared format, or else the name. Endings such as img promise no format.
func (o Options) checkFormat(name string, v Verdict) error {
	promised := FormatInName(name)
	isRawVMDK := v.Format == "raw" && strings.HasSuffix(name, "-flat.vmdk")
	switch {
	case o.Format == "raw" && v.IsArchive && v.Format != "raw" && v.Format != "iso" && v.Format != "luks": // an upload would accept it
		return image.Errorf(image.Invalid, "disk_format is raw, but the disk in the archive has the format %s.", v.Format)
	case o.Format != "":
		return nil
	case IsArchiveName(name) && !v.IsBootFile:
		return image.Errorf(image.Invalid, "%s is not what its name says: the content is no archive that Glimpse knows.", quoteName(name))
	case promised == "", promised == "raw", promised == v.Format, isRawVMDK:
		return nil
	}
	return image.Errorf(image.Invalid, "%s is not what its name says: the content has the format %s.", quoteName(name), v.Format)
}
