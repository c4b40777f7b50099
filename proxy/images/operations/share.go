package operations

import (
	"context"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

// Share updates the access rights in stores with accounts of users: a Glance beside Glimpse reads with the rights of
// its users. It follows each upload, and changes of visibility, locations or members. Errors are only logged, because
// Glimpse does not need these rights.
func (s *Locations) Share(ctx context.Context, m image.Image) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
	defer cancel()
	for _, l := range m.Locations {
		st := s.stores.Of(l)
		if st == nil || st.ReadOnly {
			continue
		}
		t, ok := backends.AsTenantStore(st.Backend)
		if !ok {
			continue
		}
		everybody := m.Visibility == image.Public || m.Visibility == image.Community
		projects, err := s.readers(ctx, m, everybody)
		if err == nil {
			err = t.SetReaders(ctx, origin.Locator(m.ID, l), everybody, projects)
		}
		if err != nil {
			s.log.WarnContext(ctx, "could not update the access rights of an image in the account of its owner", "image", m.ID, "store", st.ID, "error", err)
		}
	}
}

func (s *Locations) readers(ctx context.Context, m image.Image, everybody bool) (projects []string, err error) {
	if everybody {
		return nil, nil
	}
	members, err := s.registry.Members(ctx, m.ID)
	for _, member := range members {
		projects = append(projects, member.MemberID)
	}
	return projects, err
}
