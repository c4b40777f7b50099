package image

import "slices"

// Status is the status of an image.
type Status string

// The statuses of an image.
const (
	Queued        Status = "queued"
	Saving        Status = "saving"
	Uploading     Status = "uploading"
	Importing     Status = "importing"
	Active        Status = "active"
	Deactivated   Status = "deactivated"
	Killed        Status = "killed"
	PendingDelete Status = "pending_delete"
	Deleted       Status = "deleted"
)

// transitions contains the allowed changes of the status, as in Glance. Only Glimpse deletes a deactivated image with a
// delay.
var transitions = map[Status][]Status{
	Queued:        {Saving, Uploading, Importing, Active, Deleted},
	Saving:        {Active, Killed, Deleted, Queued},
	Uploading:     {Importing, Queued, Deleted},
	Importing:     {Active, Deleted, Queued},
	Active:        {PendingDelete, Deleted, Deactivated},
	Killed:        {Deleted},
	PendingDelete: {Deleted, Active},
	Deactivated:   {Active, PendingDelete, Deleted},
}

// CanBecome reports whether the status may change from s to next.
func (s Status) CanBecome(next Status) bool { return slices.Contains(transitions[s], next) }

// SetStatus changes the status if allowed. Queued clears the sizes and hashes. Active needs both formats, and SetVerifiedHash
// if the image expects a hash.
func (m *Image) SetStatus(next Status) error {
	if !m.Status.CanBecome(next) {
		return Errorf(Conflict, "Image status transition from %s to %s is not allowed", m.Status, next)
	}
	if next == Active && (m.DiskFormat == nil || m.ContainerFormat == nil) {
		return Errorf(Invalid, "Properties disk_format, container_format must be set prior to saving data.")
	}
	if next == Active && m.Status != Deactivated && m.Status != PendingDelete {
		if err := m.endExpectation(); err != nil {
			return err
		}
	}
	if next == Queued {
		m.SetVerifiedHash("")
		m.Size, m.VirtualSize = nil, nil
		m.Checksum, m.HashAlgo, m.HashValue = nil, nil, nil
	}
	m.Status = next
	return nil
}

// Visibility determines which other projects can see an image.
type Visibility string

// The visibilities of an image.
const (
	Private   Visibility = "private"
	Public    Visibility = "public"
	Shared    Visibility = "shared"
	Community Visibility = "community"
)

// VisibleTo reports whether the caller can see the image. member: the image is shared with the caller's project.
// Everybody can see community images, although lists have them only on request.
func (m Image) VisibleTo(project string, admin, member bool) bool {
	switch {
	case admin, m.Owner == nil, m.OwnedBy(project), m.Visibility == Public, m.Visibility == Community:
		return true
	}
	return m.Visibility == Shared && member
}
