package api

import (
	"maps"
	"slices"
	"strconv"

	"glimpse/proxy/access/identity"
	"glimpse/proxy/access/policy"
	"glimpse/registry"
	"glimpse/registry/image"
)

// caller is the sender of a request, with its rights. Its methods decide without the request and without any I/O.
type caller struct {
	identity.Identity
	policy      *policy.Engine // one set of rules for the whole request; nil: the caller is not authenticated
	credentials policy.Credentials
	isAdmin     bool
}

// deriveRights sets credentials and isAdmin. It returns false if the policy refuses the scope of the token.
func (c *caller) deriveRights() bool {
	c.credentials = policy.Credentials{
		UserID: c.UserID, UserDomainID: c.UserDomainID, ProjectID: c.ProjectID, ProjectDomainID: c.ProjectDomainID,
		DomainID: c.DomainID, SystemScope: c.SystemScope, NotAdminProject: c.NotAdminProject,
		Roles: c.Roles, ServiceRoles: c.ServiceRoles,
		ServiceUserID: c.Service.UserID, ServiceUserDomainID: c.Service.UserDomainID,
		ServiceProjectID: c.Service.ProjectID, ServiceProjectDomainID: c.Service.ProjectDomainID,
	}
	if !c.policy.AcceptsScope(&c.credentials) {
		return false
	}
	c.isAdmin = c.Anonymous || c.policy.IsAdmin(c.credentials)
	return true
}

// allowsTarget evaluates a policy rule. Without authentication, all actions are allowed.
func (c *caller) allowsTarget(rule string, t policy.Target) bool {
	return c.Anonymous || c.policy.Allows(rule, c.credentials, t)
}

// allows evaluates a policy rule for an image.
func (c *caller) allows(rule string, m image.Image) bool {
	return c.allowsTarget(rule, c.policyTarget(&m))
}

// checkPolicyOnTarget returns a 403 error unless the rule allows the action.
func (c *caller) checkPolicyOnTarget(rule string, t policy.Target) error {
	if !c.allowsTarget(rule, t) {
		return image.Errorf(image.Forbidden, "You are not authorized to complete %s action.", rule)
	}
	return nil
}

// checkPolicy returns a 403 error unless the rule allows the action on the image.
func (c *caller) checkPolicy(rule string, m image.Image) error {
	return c.checkPolicyOnTarget(rule, c.policyTarget(&m))
}

// authorize is checkPolicy, but returns a 404 error if the caller may not know that the image exists. As in Glance,
// the rule of the action alone decides, and get_image only selects the error.
func (c *caller) authorize(rule string, m image.Image) error {
	err := c.checkPolicy(rule, m)
	if err != nil && (rule == "get_image" || !c.allows("get_image", m)) {
		return imageNotFound(m.ID)
	}
	if err == nil && c.policy.OwnerOnly() && ChangesImage(rule) { // before the image's status is checked
		return c.checkOwner(m)
	}
	return err
}

// checkOwner returns a 403 error unless the caller may change the record of the image. As in Glance, only admins and the project
// that owns the image may change it. The policy can't allow more, because old policy files allow changes to everybody.
func (c *caller) checkOwner(m image.Image) error {
	//mutate:true TestOnlyOwnersAndAdminsChangeImages
	if c.isAdmin || m.OwnedBy(c.ProjectID) {
		return nil
	}
	return image.Errorf(image.Forbidden, "You do not own this image.")
}

// ChangesImage reports whether a rule's action changes an image's record, and so requires its owner or an admin.
func ChangesImage(rule string) bool {
	return slices.Contains([]string{
		"modify_image", "delete_image", "upload_image", "publicize_image", "communitize_image", "deactivate", "reactivate",
		"set_image_location", "delete_image_location",
	}, rule)
}

// authorizeVisibility checks the policy rules for images that other projects can see.
func (c *caller) authorizeVisibility(v image.Visibility, t policy.Target) error {
	switch v {
	case image.Public:
		return c.checkPolicyOnTarget("publicize_image", t)
	case image.Community:
		return c.checkPolicyOnTarget("communitize_image", t)
	}
	return nil
}

// imageTarget gives policy rules the attributes and properties of an image, with the names and values of Glance.
type imageTarget struct {
	image       *image.Image
	project     string                 // project of the caller
	mayReadProp func(name string) bool // as in Glance, rules see only the properties that the caller may read; nil: all
}

// PolicyTarget returns the attributes of an image for policy rules. project is the project of
// the caller. mayRead reports whether the caller may read a custom property.
func PolicyTarget(m image.Image, project string, mayRead func(property string) bool) policy.Target {
	return imageTarget{&m, project, mayRead}
}

func (c *caller) policyTarget(m *image.Image) policy.Target {
	t := imageTarget{image: m, project: c.ProjectID}
	if c.policy.ProtectsProperties() {
		t.mayReadProp = c.mayReadProperty
	}
	return t
}

// incomparable is the value of attributes that rules can't compare, such as lists. No rule matches it, as with
// Glance's internal text, because the words of a rule contain no spaces.
const incomparable = "an object"

// Attribute implements policy.Target.
func (t imageTarget) Attribute(name string) (string, bool) {
	m := t.image
	switch name {
	case "id", "image_id":
		return m.ID, true
	case "owner", "project_id":
		return t.projectID(m.Owner)
	case "member", "member_id":
		// The caller can see the image. So the caller's project is a member if it is shared and belongs to another.
		//mutate:replace TestMemberPermissionsByCaller && !m.OwnedBy(t.project) =>
		if m.Visibility == image.Shared && !m.OwnedBy(t.project) {
			return t.projectID(&t.project)
		}
		return t.projectID(nil)
	case "name":
		return policyString(m.Name), true
	case "status":
		return string(m.Status), true
	case "visibility":
		return string(m.Visibility), true
	case "disk_format":
		return policyString(m.DiskFormat), true
	case "container_format":
		return policyString(m.ContainerFormat), true
	case "checksum":
		return policyString(m.Checksum), true
	case "os_hash_algo":
		return policyString(m.HashAlgo), true
	case "os_hash_value":
		return policyString(m.HashValue), true
	case "size":
		return policyNumber(m.Size), true
	case "virtual_size":
		return policyNumber(m.VirtualSize), true
	case "min_disk":
		return policyNumber(&m.MinDisk), true
	case "min_ram":
		return policyNumber(&m.MinRAM), true
	case "protected":
		return policyBool(m.Protected), true
	case "os_hidden":
		return policyBool(m.Hidden), true
	case "created_at", "updated_at", "tags", "locations", "extra_properties",
		"base", "context", "helper", "notifier", "repo", "delete", "deactivate", "reactivate", "get_data", "set_data", "get_payload":
		return incomparable, true
	}
	v, ok := m.Properties[name]
	if ok && t.mayReadProp != nil && !t.mayReadProp(name) {
		return "", false
	}
	if ok && v == "" && image.NullableProperty(name) {
		v = policyString(nil)
	}
	return v, ok
}

// projectID returns the id of a project that the image refers to. Policy rules see a missing id as None. A caller without a
// project also has None, and would match every image without an owner. So for such a caller, projectID reports that the attribute
// is missing.
func (t imageTarget) projectID(id *string) (string, bool) {
	if id == nil || *id == "" {
		//mutate:replace TestCallerWithoutProjectOwnsNoImageWithoutOwner t.project != "" => true
		return policyString(nil), t.project != ""
	}
	return *id, true
}

func policyString(s *string) string {
	if s == nil {
		return policy.None
	}
	return *s
}

func policyNumber(n *int64) string {
	if n == nil {
		return policy.None
	}
	return strconv.FormatInt(*n, 10)
}

func policyBool(b bool) string {
	if b {
		return "True"
	}
	return "False"
}

// mayAccessProperty reports whether the property protections allow an action on a custom property.
func (c *caller) mayAccessProperty(name string, action policy.PropertyAction) bool {
	return c.Anonymous || servesVerification(name, action) || c.policy.AllowsProperty(name, action, c.credentials)
}

// mayReadProperty reports whether the caller may read a custom property. Otherwise it does not exist for the caller.
func (c *caller) mayReadProperty(name string) bool {
	return c.mayAccessProperty(name, policy.ReadProperty)
}

// checkProperty returns a 403 error unless the caller may perform the action on a custom property.
func (c *caller) checkProperty(name string, action policy.PropertyAction) error {
	//mutate:true TestProtectedPropertiesByRole
	if c.mayAccessProperty(name, action) {
		return nil
	}
	return image.Errorf(image.Forbidden, "Property '%s' is protected. You are not permitted to %s it.", truncate(name), action)
}

// withReadableProperties returns the image with the custom properties that the caller may read.
func (c *caller) withReadableProperties(m image.Image) image.Image {
	if c.policy.ProtectsProperties() {
		m.Properties = maps.Clone(m.Properties)
		maps.DeleteFunc(m.Properties, func(name, _ string) bool { return !c.mayReadProperty(name) })
	}
	return m
}

// filtersHiddenProperty reports whether a condition of a list would reveal a property. The list is then empty.
func (c *caller) filtersHiddenProperty(q registry.Query) bool {
	return slices.ContainsFunc(q.Equals, func(f registry.FieldFilter) bool {
		return f.Property && !c.mayReadProperty(f.Field)
	})
}
