package image

import (
	"maps"
	"slices"
	"strings"
	"time"

	"glimpse/registry/base/secret"
)

// Image is the record of an image. A nil pointer means null, or NULL.
type Image struct {
	ID              string
	Name            *string
	Status          Status
	Visibility      Visibility
	Owner           *string // project id
	Size            *int64  // bytes
	VirtualSize     *int64  // size of the virtual disk, if the format contains it
	DiskFormat      *string
	ContainerFormat *string
	Checksum        *string // md5, hex
	HashAlgo        *string // algorithm of HashValue; usually sha512
	HashValue       *string // hex; not trustworthy unless Glimpse has calculated it
	MinDisk         int64   // GB
	MinRAM          int64   // MB
	Protected       bool
	Hidden          bool
	CreatedAt       time.Time // UTC, whole seconds
	UpdatedAt       time.Time // UTC, whole seconds; use Version to detect changes
	DeletedAt       *time.Time

	Properties map[string]string // custom properties; see NullableProperty
	Tags       []string          // unique, in the order of their creation
	Locations  []Location        // without deleted ones, in the order of their creation

	Version int64 // grows with each write by Glimpse
}

// Location is a place that stores the data of an image.
type Location struct {
	ID       int64             // id of the row; 0 before the location is stored
	URL      secret.Text       // may hold credentials
	Metadata map[string]string // {"store": id} and possibly values from Glance
	Status   string            // active, pending, uploading, pending_delete, deleted
}

// Member is a project with which an image is shared.
type Member struct {
	ID        int64
	ImageID   string
	MemberID  string // id of the project
	CanShare  bool
	Status    MemberStatus
	CreatedAt time.Time
	UpdatedAt time.Time
}

// MemberStatus is the response of the other project. It affects only lists: all members can read the image by its id.
type MemberStatus string

// The responses to a shared image.
const (
	MemberPending  MemberStatus = "pending"
	MemberAccepted MemberStatus = "accepted"
	MemberRejected MemberStatus = "rejected"
)

// Clone returns a copy that shares no writable memory with m.
func (m Image) Clone() Image {
	m.Properties = maps.Clone(m.Properties)
	m.Tags = slices.Clone(m.Tags)
	m.Locations = slices.Clone(m.Locations)
	for i := range m.Locations {
		m.Locations[i].Metadata = maps.Clone(m.Locations[i].Metadata)
	}
	return m
}

// NullableProperty reports whether a custom property may be null. Properties then has an empty string, which users
// can't set.
func NullableProperty(name string) bool { return name == "kernel_id" || name == "ramdisk_id" }

// IsGuard reports whether a property says that the data of an image is signed or encrypted.
func IsGuard(property string) bool {
	return slices.ContainsFunc([]string{"img_signature", "os_encrypt", "cinder_encryption_key", "hw_ephemeral_encryption"}, func(begin string) bool {
		return strings.HasPrefix(property, begin)
	})
}

// rowSize is the additional memory of each property, tag and location.
const rowSize = 64

// MemorySize estimates the memory of the record, which can be megabytes.
func (m Image) MemorySize() int64 {
	n := 1024 // for the short fields
	for name, value := range m.Properties {
		n += rowSize + len(name) + len(value)
	}
	for _, tag := range m.Tags {
		n += rowSize + len(tag)
	}
	for _, l := range m.Locations {
		n += rowSize + len(l.URL)
		for name, value := range l.Metadata {
			n += rowSize + len(name) + len(value)
		}
	}
	return int64(n)
}

// StoredBytes returns the size for each location, as in Glance's quota.
func (m Image) StoredBytes() int64 {
	if m.Size == nil || m.Status == Killed || m.Status == Deleted || m.Status == PendingDelete {
		return 0
	}
	var n int64
	for _, l := range m.Locations {
		if l.Status != string(Deleted) {
			n += *m.Size
		}
	}
	return n
}

// OwnerID returns the id of the project that owns the image, or "".
func (m Image) OwnerID() string {
	if m.Owner == nil {
		return ""
	}
	return *m.Owner
}

// OwnedBy reports whether project owns the image. No project owns one without owner.
func (m Image) OwnedBy(project string) bool {
	return project != "" && m.Owner != nil && *m.Owner == project
}
