package notifications

import (
	"time"

	"glimpse/registry"
)

// Link describes a link that a caller has received. The event never contains the link itself.
type Link struct {
	ImageID, Owner    string
	StoreID           string // "": the request has named no store
	ProjectID, UserID string // of the caller
	Expires           time.Time
}

func (l Link) events(s Source) []registry.Event {
	return s.build("image.temp_url", info, l.ImageID, object{
		"image_id": l.ImageID, "owner_id": orNull(l.Owner), "store_id": orNull(l.StoreID), "expires_at": formatTime(l.Expires),
		"receiver_tenant_id": orNull(l.ProjectID), "receiver_user_id": orNull(l.UserID),
	})
}
