package api

import (
	"slices"
	"strconv"
	"strings"

	"glimpse/proxy/api/view"
	"glimpse/registry/image"

	"github.com/valyala/fasthttp"
)

// listMembers lists the projects that an image is shared with.
func listMembers(r *request) error {
	m, err := r.loadSharedImage()
	if err != nil {
		return err
	}
	if err := r.caller.checkPolicy("get_members", m); err != nil {
		return err
	}
	all, err := r.server.cfg.Members.Members(r.ctx, m.ID)
	if err != nil {
		return err
	}
	mayReadMembers := r.caller.allows("get_member", m)
	all = slices.DeleteFunc(all, func(x image.Member) bool {
		return !mayReadMembers || !r.caller.canSeeMember(m, x.MemberID)
	})
	return r.respondJSON(fasthttp.StatusOK, view.Members(all))
}

// getMember returns one member, or the same error for a missing and a hidden one.
func getMember(r *request) error {
	_, member, err := r.loadMember()
	if image.KindOf(err) == image.Forbidden {
		err = image.Wrap(image.NotFound, err, "The image has no such member.")
	}
	if err != nil {
		return err
	}
	return r.respondJSON(fasthttp.StatusOK, view.Member(member))
}

// addMember shares an image with a project. The new member has the status pending.
func addMember(r *request) error {
	body, err := r.readJSONObject()
	if err != nil {
		return err
	}
	if n, err := asInteger("member", body["member"]); err == nil { // YAML makes a number of an id with only digits
		body["member"] = strconv.FormatInt(n, 10)
	}
	project, err := asString("member", body["member"])
	if err != nil {
		return err
	}
	if project == "" {
		return image.Errorf(image.Invalid, "Member can't be empty")
	}
	m, err := r.loadSharedImage()
	if err != nil {
		return err
	}
	if err := r.caller.checkMemberPolicy("add_member", m, true); err != nil {
		return err
	}
	member, err := r.server.cfg.Members.AddMember(r.ctx, m.ID, project, r.server.cfg.Limits.Members)
	if err != nil {
		return err
	}
	r.server.cfg.Locations.Share(r.ctx, m)
	return r.respondJSON(fasthttp.StatusOK, view.Member(member))
}

// setMemberStatus stores whether the member accepts the image. Only the member may do this, not the image's owner.
func setMemberStatus(r *request) error {
	body, err := r.readJSONObject()
	if err != nil {
		return err
	}
	value, ok := body["status"]
	if !ok {
		return image.Errorf(image.Invalid, "Status not specified")
	}
	m, member, err := r.loadMember()
	if err != nil {
		return err
	}
	if err := r.caller.checkMemberPolicy("modify_member", m, false); err != nil {
		return err
	}
	status, err := asString("status", value)
	if err == nil {
		err = checkOneOf("status", status, "pending", "accepted", "rejected")
	}
	if err == nil {
		member, err = r.server.cfg.Members.SetMemberStatus(r.ctx, m.ID, member.MemberID, image.MemberStatus(status))
	}
	if err != nil {
		return err
	}
	return r.respondJSON(fasthttp.StatusOK, view.Member(member))
}

// removeMember stops sharing an image with a project.
func removeMember(r *request) error {
	m, member, err := r.loadMember()
	if err != nil {
		return err
	}
	if err := r.caller.checkMemberPolicy("delete_member", m, true); err != nil {
		return err
	}
	if err := r.server.cfg.Members.RemoveMember(r.ctx, m.ID, member.MemberID); err != nil {
		return err
	}
	r.server.cfg.Locations.Share(r.ctx, m)
	return r.respondNoContent(nil)
}

// loadSharedImage returns the image of the path if it can have members and the caller may read it.
func (r *request) loadSharedImage() (image.Image, error) {
	m, err := r.loadVisibleImage()
	if err != nil {
		return m, err
	}
	if m.Visibility != image.Shared {
		return m, image.Errorf(image.Forbidden, "Only shared images have members.")
	}
	return m, r.caller.authorize("get_image", m)
}

// loadMember returns the member that the path names if the caller may see it.
func (r *request) loadMember() (m image.Image, member image.Member, err error) {
	if m, err = r.loadSharedImage(); err != nil {
		return m, member, err
	}
	if err = r.caller.checkPolicy("get_member", m); err != nil {
		return m, member, err
	}
	project, err := r.pathParam("member")
	if err != nil {
		return m, member, err
	}
	if !r.caller.canSeeMember(m, project) {
		return m, member, memberNotFound(m, project)
	}
	member, err = r.server.cfg.Members.Member(r.ctx, m.ID, project)
	if image.KindOf(err) == image.NotFound && err != nil {
		err = memberNotFound(m, project)
	}
	return m, member, err
}

// checkMemberPolicy returns a 403 error unless the rule allows the change. Only the owner of the image shares it, and
// only the other project accepts it, which the default rules before Glance 2023.1 don't contain.
func (c *caller) checkMemberPolicy(rule string, m image.Image, owner bool) error {
	if err := c.checkPolicy(rule, m); err != nil || !c.policy.OwnerOnly() || c.isAdmin || m.OwnedBy(c.ProjectID) == owner {
		return err
	}
	return image.Errorf(image.Forbidden, "You are not permitted to manage this member of the image.")
}

// canSeeMember reports whether the caller may know a member: the image's owner, admins and the project itself may.
func (c *caller) canSeeMember(m image.Image, project string) bool {
	//mutate:true TestMemberPermissionsByCaller
	return c.isAdmin || m.OwnedBy(c.ProjectID) || project == c.ProjectID
}

func memberNotFound(m image.Image, project string) error {
	return image.Errorf(image.NotFound, "%s not found in the member list of the image %s.", strings.ToValidUTF8(truncate(project), "?"), m.ID)
}
