package replicate

import (
	"context"
	"slices"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
)

// memberChanges is the difference between the members of an image and those of its copy.
type memberChanges struct {
	add        []imageapi.Member // also members that have decided only in the source
	remove     []string          // projects
	isUnproven bool              // members might have to go, but the login can't read the whole list of the source
	isUnlisted bool              // the copy becomes shared, and may have members from an earlier time
}

// listMembers returns the members that the login may see. A member sees only itself.
func listMembers(ctx context.Context, s *imageapi.Session, id string) (_ []imageapi.Member, isRead bool, _ error) {
	list, err := s.ListMembers(ctx, id)
	if code := imageapi.CodeOf(err); code == imageapi.NotAllowed || code == imageapi.NotFound {
		return nil, false, nil
	}
	return list, err == nil && list != nil, err
}

func findMember(list []imageapi.Member, project string) int {
	return slices.IndexFunc(list, func(m imageapi.Member) bool { return m.Project == project })
}

// compareMembers finds the changes of the members, and notes in the mark which members are those of the source.
func (r *Replicator) compareMembers(ctx context.Context, c *Comparison) error {
	if r.Owner != "" || c.Source.Text("visibility") != "shared" || c.after("visibility") != "shared" {
		return nil // other projects have no members in the target, and only shared images have any
	}
	wanted, isRead, err := listMembers(ctx, r.From, c.ID())
	if err != nil {
		return err
	}
	var existing []imageapi.Member
	old, isListed := readMark(c.Copy), false
	if c.Copy.Text("visibility") != "shared" {
		c.members.isUnlisted = !c.isNew
	} else if existing, isListed, err = listMembers(ctx, r.To, c.Copy.Text("id")); err != nil {
		return err
	}
	if isListed {
		c.mark.members = nil
	}
	for _, m := range existing {
		isWanted, isAdded := findMember(wanted, m.Project) >= 0, old.hasMember(m.Project)
		//mutate:replace cmd/glimpse/commands.TestCopyRemovesOnlyMembersThatItHasAdded && isAdded =>
		if !isWanted && isAdded {
			isComplete, err := r.seesAllMembers(ctx, c.Source)
			if err != nil {
				return err
			}
			//mutate:true cmd/glimpse/commands.TestMemberOfSourceRemovesNoMembers
			if isRead && isComplete {
				c.members.remove = append(c.members.remove, m.Project)
				continue
			}
			c.members.isUnproven = true
		}
		if !isWanted {
			c.extras = append(c.extras, "member "+m.Project)
		}
		if isAdded || isWanted && old.original == "" { // earlier versions have added members without a mark
			c.mark.members = append(c.mark.members, c.mark.digest(m.Project))
		}
	}
	if c.isUnselected {
		return nil
	}
	return r.findMissingMembers(ctx, c, wanted, existing)
}

// findMissingMembers keeps each decision that a member has made in the target.
func (r *Replicator) findMissingMembers(ctx context.Context, c *Comparison, wanted, existing []imageapi.Member) error {
	for _, m := range wanted {
		i := findMember(existing, m.Project)
		isMissing := i < 0
		if isMissing {
			c.mark.members = append(c.mark.members, c.mark.digest(m.Project))
		} else if existing[i].Status == "pending" && m.Status != "pending" {
			var err error
			if isMissing, err = r.to.isAdmin(ctx); err != nil { // nobody else decides for a member
				return err
			}
		}
		if isMissing {
			c.members.add = append(c.members.add, m)
		}
	}
	return nil
}

func (r *Replicator) seesAllMembers(ctx context.Context, source imageapi.Record) (bool, error) {
	if r.From.ProjectID != "" && r.From.ProjectID == source.Text("owner") {
		return true, nil
	}
	return r.from.isAdmin(ctx)
}

func (r *Replicator) addMembers(ctx context.Context, c Comparison) error {
	for _, m := range c.members.add {
		isPending, err := swap.Share(ctx, r.To, c.Copy.Text("id"), m)
		if err != nil {
			return err
		}
		if isPending {
			r.warn(c.Source, "the member "+m.Project+" must accept the copy, or it does not find the copy by its name")
		}
	}
	return nil
}

func (r *Replicator) removeMembers(ctx context.Context, id string, projects []string) error {
	for _, project := range projects {
		if err := r.To.RemoveMember(ctx, id, project); err != nil && imageapi.CodeOf(err) != imageapi.NotFound {
			return err
		}
	}
	return nil
}
