package push

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
)

// checkMembers refuses members for a new image with this visibility; "" is the default of the service.
func (r *Request) checkMembers(visibility string) error {
	if len(r.Members) == 0 || visibility == "" || visibility == "shared" {
		return nil
	}
	return imageapi.Errorf(imageapi.Usage, "--member needs --visibility shared, but the image would be %s", visibility)
}

// readAccess only warns if the policy forbids the list of members. Such a cloud usually forbids members, too.
func (r *Request) readAccess(ctx context.Context, m imageapi.Record) (swap.Access, error) {
	a, err := swap.ReadAccess(ctx, r.Session, m)
	if imageapi.StatusOf(err) == http.StatusForbidden {
		r.addWarning("the login may not list the members of the image %s; if it has any, they lose it", m["id"])
		return a, nil
	}
	return a, err
}

// planAccess returns the access of a new image: that of the visible build which it replaces, changed by the request.
func (r *Request) planAccess(ctx context.Context) (a swap.Access, err error) {
	visibility, before := r.asked.Text("visibility"), r.builds.Current()
	if r.Replaces && before != nil {
		if a, err = r.readAccess(ctx, before); err != nil {
			return a, err
		}
	}
	if a.Visibility = cmp.Or(visibility, a.Visibility, "shared"); a.Visibility != "shared" {
		a.Members = nil
	}
	switch last := r.builds.Withdrawn().Newest(); {
	case !r.Replaces:
	case before != nil && visibility == "" && len(a.Members) == 0:
		r.addNote("the new image is %s, like the image %s", a.Visibility, before["id"])
	case before != nil && len(a.Members) > 0:
		r.addNote("the new image takes the members of the image %s: %s", before["id"], joinProjects(a.Members))
	case before == nil && last != nil:
		if old, _ := swap.ReadAccess(ctx, r.Session, last); old.DescribeLoss(r.withMembers(a)) != "" {
			r.addWarning("%s don't get the new image, because it takes nothing from the hidden image %s",
				old.DescribeLoss(r.withMembers(a)), last["id"])
		}
	}
	return r.withMembers(a), r.checkMembers(a.Visibility)
}

// withMembers adds the members of the request.
func (r *Request) withMembers(a swap.Access) swap.Access {
	for _, project := range r.Members {
		if !a.Has(project) {
			a.Members = append(slices.Clip(a.Members), imageapi.Member{Project: project, Status: "accepted"})
		}
	}
	return a
}

func joinProjects(members []imageapi.Member) string {
	var projects []string
	for _, m := range members {
		projects = append(projects, m.Project)
	}
	return strings.Join(projects, ", ")
}

// grantAccess gives a hidden build exactly this access. A killed job may have added members that have lost theirs
// since.
func (r *Request) grantAccess(ctx context.Context, m imageapi.Record, a swap.Access) error {
	id := m.Text("id")
	//mutate:false cmd/glimpse/commands.TestBuildTakesAccessAtTheTimeOfTheSwap
	if m.Text("visibility") != a.Visibility {
		change := imageapi.Record{"visibility": a.Visibility}
		if err := imageapi.Retry(ctx, func() error { return r.Session.UpdateImage(ctx, m, change) }); err != nil {
			return fmt.Errorf("can't make the image %s: %w", a.Visibility, err)
		}
	}
	if id != r.resumed {
		return r.share(ctx, id, a.Members)
	}
	has, err := r.readAccess(ctx, imageapi.Record{"id": id, "visibility": a.Visibility})
	for _, member := range has.Members {
		//mutate:false cmd/glimpse/commands.TestLeftoverIsShownOnlyAfterItsChecks
		if err == nil && !a.Has(member.Project) {
			err = imageapi.Retry(ctx, func() error { return r.Session.RemoveMember(ctx, id, member.Project) })
			if imageapi.CodeOf(err) == imageapi.NotFound {
				err = nil
			}
		}
	}
	if err != nil {
		return err
	}
	return r.share(ctx, id, a.Members)
}

func (r *Request) share(ctx context.Context, id string, members []imageapi.Member) error {
	var pending []imageapi.Member
	for _, m := range members {
		isPending, err := swap.Share(ctx, r.Session, id, m)
		if err != nil {
			return err
		}
		if isPending {
			pending = append(pending, m)
		}
	}
	if len(pending) > 0 {
		r.addWarning("the members %s find the new image only after they have accepted it: openstack image set --accept %s",
			joinProjects(pending), id)
	}
	return nil
}

// reportLosses names the projects that had a build which is now hidden, and don't have the current one. planned
// replaces the access of the current build.
func (r *Request) reportLosses(ctx context.Context, hidden swap.Builds, current imageapi.Record, planned *swap.Access) {
	for _, m := range hidden.Select(swap.HasData) {
		old, err := r.readAccess(ctx, m)
		if planned == nil && err == nil {
			planned = new(swap.Access)
			*planned, err = r.readAccess(ctx, current)
		}
		if err != nil {
			r.addWarning("can't find out who loses the image %s: %v", m["id"], err)
			return
		}
		if loss := old.DescribeLoss(*planned); loss != "" {
			r.addWarning("%s lose the image %s, because its successor is %s", loss, m["id"], planned.Visibility)
		}
	}
}
