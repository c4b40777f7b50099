package image

import (
	"strconv"
	"strings"
)

// These properties describe the uploaded qcow2 file, if the store keeps the raw disk instead of this file.
const (
	UploadedSizeProperty     = "os_glance_uploaded_size"
	UploadedChecksumProperty = "os_glance_uploaded_checksum"
	UploadedHashProperty     = "os_glance_uploaded_hash"
)

// NotConvertedProperty says why an image has kept its qcow2 file, although its store keeps raw disks.
const NotConvertedProperty = "os_glance_not_converted"

// StoreAsProperty with the value "original" is the wish of a user that the file of an image is never converted.
const StoreAsProperty = "glimpse_store_as"

// FileSizeHeader names the file that a client downloads in several requests, by its size. So the client can complete the
// uploaded file of an image that was converted meanwhile. Other services ignore the header.
const FileSizeHeader = "X-Glimpse-File-Size"

// A download whose PurposeHeader is PurposeCopy only copies the image, so it does not show that anybody uses the image.
const (
	PurposeHeader = "X-Glimpse-Purpose"
	PurposeCopy   = "copy"
)

// UploadedFile describes the qcow2 file from which the data of an image was converted. Unknown fields are empty.
type UploadedFile struct {
	Size     int64  `json:"size"`
	Checksum string `json:"checksum,omitempty"` // MD5
	Hash     string `json:"hash,omitempty"`     // algorithm:hex
}

// ParseUploadedFile returns the zero value if the properties are those of an image that was not converted.
func ParseUploadedFile(property func(name string) string) UploadedFile {
	size, _ := strconv.ParseInt(property(UploadedSizeProperty), 10, 64) // 0 after an error
	return UploadedFile{Size: max(size, 0), Checksum: property(UploadedChecksumProperty), Hash: property(UploadedHashProperty)}
}

// UploadedFile returns the zero value if the image was not converted.
func (m Image) UploadedFile() UploadedFile {
	return ParseUploadedFile(func(name string) string { return m.Properties[name] })
}

// SetUploadedFile sets the properties for the known fields of f, and removes the others.
func (m *Image) SetUploadedFile(f UploadedFile) {
	size := ""
	if f.Size > 0 {
		size = strconv.FormatInt(f.Size, 10)
	}
	m.setOrRemove(UploadedSizeProperty, size)
	m.setOrRemove(UploadedChecksumProperty, f.Checksum)
	m.setOrRemove(UploadedHashProperty, f.Hash)
}

// SetNotConverted sets NotConvertedProperty. The reason "" removes it.
func (m *Image) SetNotConverted(reason string) { m.setOrRemove(NotConvertedProperty, reason) }

func (m *Image) setOrRemove(name, value string) {
	if value == "" {
		delete(m.Properties, name)
		return
	}
	if m.Properties == nil {
		m.Properties = map[string]string{}
	}
	m.Properties[name] = value
}

// SplitHash returns the algorithm and the value of Hash.
func (f UploadedFile) SplitHash() (algo, value string) {
	algo, value, _ = strings.Cut(f.Hash, ":")
	return algo, value
}

// CheckMayChange returns an error with the reason if the file of the image must stay as it was uploaded.
func (m Image) CheckMayChange() error {
	//mutate:false proxy/images/operations.TestUserKeepsTheFileWithOneProperty
	if m.keepsOriginal() {
		return ErrKeepsOriginal
	}
	for name := range m.Properties {
		//mutate:false proxy/images/operations.TestSignedImageStaysAsItIs
		if IsGuard(name) {
			return ErrGuarded
		}
	}
	return nil
}

// The errors of CheckMayChange.
var (
	ErrKeepsOriginal = Errorf(Conflict, "The image has the property or tag %s=original.", StoreAsProperty)
	ErrGuarded       = Errorf(Conflict, "The image is signed or encrypted.")
)
