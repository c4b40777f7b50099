package swap

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
)

// Access says which other projects can use an image.
type Access struct {
	Visibility string
	Members    []imageapi.Member // only a shared image has any
}

// ReadAccess returns the access to an image. After an error, the result still has the visibility.
func ReadAccess(ctx context.Context, s *imageapi.Session, m imageapi.Record) (a Access, err error) {
	if a.Visibility = m.Text("visibility"); a.Visibility == "shared" {
		err = imageapi.Retry(ctx, func() (err error) { a.Members, err = s.ListMembers(ctx, m.Text("id")); return err })
	}
	return a, err
}

// Has reports whether a project is a member.
func (a Access) Has(project string) bool {
	return slices.ContainsFunc(a.Members, func(m imageapi.Member) bool { return m.Project == project })
}

// IsWider reports whether more projects can find or use an image with the visibility a than with b.
func IsWider(a, b string) bool {
	order := []string{"private", "shared", "community", "public"}
	return slices.Index(order, a) > slices.Index(order, b)
}

// DescribeLoss names the projects that no longer find an image if its access changes from a to next, or returns "".
func (a Access) DescribeLoss(next Access) string {
	if next.Visibility == "public" {
		return ""
	}
	if a.Visibility != "shared" && IsWider(a.Visibility, next.Visibility) {
		if len(next.Members) > 0 {
			return "all other projects except the members"
		}
		return "all other projects"
	}
	var lost []string
	for _, m := range a.Members {
		if m.Status != "rejected" && !next.Has(m.Project) {
			lost = append(lost, m.Project)
		}
	}
	if len(lost) == 0 {
		return ""
	}
	return "the members " + strings.Join(lost, ", ")
}

// Share adds a member to a shared image, unless the image has it. isPending says that the member must still accept the
// image, because only an admin can do that for another project.
func Share(ctx context.Context, s *imageapi.Session, id string, m imageapi.Member) (isPending bool, err error) {
	err = imageapi.Retry(ctx, func() error { return s.AddMember(ctx, id, m.Project) })
	if imageapi.IsConflict(err) {
		err = nil
	}
	if err == nil && m.Status != "pending" {
		err = imageapi.Retry(ctx, func() error { return s.SetMemberStatus(ctx, id, m) })
		if imageapi.CodeOf(err) == imageapi.NotAllowed {
			return m.Status == "accepted", nil
		}
	}
	if err != nil {
		return false, fmt.Errorf("can't share the image %s with %s: %w", id, m.Project, err)
	}
	return false, nil
}
