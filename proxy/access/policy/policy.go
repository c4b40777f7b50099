package policy

import (
	"cmp"
	"slices"
)

// None is the text of Python's None, which rules see in place of a missing value.
const None = "None"

// Credentials are the attributes of the caller that rules can check.
type Credentials struct {
	UserID, UserDomainID       string
	ProjectID, ProjectDomainID string
	DomainID                   string   // of a domain-scoped token
	Roles                      []string // lower case
	SystemScope                string   // "all" for a system-scoped token
	NotAdminProject            bool     // true: the token is not for the admin project of Keystone

	// The service that forwards the request.
	ServiceUserID, ServiceUserDomainID       string
	ServiceProjectID, ServiceProjectDomainID string
	ServiceRoles                             []string
}

// OrNone returns s, or None if s is empty.
func OrNone(s string) string { return cmp.Or(s, None) }

// singleValues and lists contain the credentials under their names in oslo.context.
var (
	singleValues = map[string]func(*Credentials) string{
		"user_id":                   func(c *Credentials) string { return c.UserID },
		"user_domain_id":            func(c *Credentials) string { return c.UserDomainID },
		"project_id":                func(c *Credentials) string { return c.ProjectID },
		"project_domain_id":         func(c *Credentials) string { return c.ProjectDomainID },
		"domain_id":                 func(c *Credentials) string { return c.DomainID },
		"service_user_id":           func(c *Credentials) string { return c.ServiceUserID },
		"service_user_domain_id":    func(c *Credentials) string { return c.ServiceUserDomainID },
		"service_project_id":        func(c *Credentials) string { return c.ServiceProjectID },
		"service_project_domain_id": func(c *Credentials) string { return c.ServiceProjectDomainID },
		"system_scope":              func(c *Credentials) string { return c.SystemScope },
		"is_admin_project": func(c *Credentials) string {
			if c.NotAdminProject {
				return "False"
			}
			return "True"
		},
	}
	lists = map[string]func(*Credentials) []string{
		"roles":         func(c *Credentials) []string { return c.Roles },
		"service_roles": func(c *Credentials) []string { return c.ServiceRoles },
		"system": func(c *Credentials) []string { // without a system scope, this credential does not exist
			if c.SystemScope == "" {
				return nil
			}
			return []string{c.SystemScope}
		},
	}
)

// matches says whether a credential has the value, or one of several values.
func (c *Credentials) matches(name, value string) bool {
	if single := singleValues[name]; single != nil {
		return value == OrNone(single(c))
	}
	list := lists[name]
	return list != nil && slices.Contains(list(c), value)
}

// values returns the value or the values of a credential.
func (c *Credentials) values(name string) []string {
	if single := singleValues[name]; single != nil {
		return []string{OrNone(single(c))}
	}
	if list := lists[name]; list != nil {
		return list(c)
	}
	return nil
}

// Target is the object of an action. Rules check its attributes with %(name)s.
type Target interface {
	// Attribute returns the value of an attribute in Python's notation: None, True, 5. ok is false if there is none.
	Attribute(name string) (string, bool)
}

// Attributes is a target with fixed attributes. A nil map has none.
type Attributes map[string]string

// Attribute implements Target.
func (a Attributes) Attribute(name string) (string, bool) {
	v, ok := a[name]
	return v, ok
}

// callerTarget makes the caller the target of a rule, with the names of the method to_dict of oslo.context.
type callerTarget struct{ *Credentials }

// Attribute implements Target.
func (t callerTarget) Attribute(name string) (string, bool) {
	switch name {
	case "user", "domain", "user_domain", "project", "project_domain":
		name += "_id"
	case "project_id", "system_scope", "is_admin_project":
	case "is_admin", "read_only", "show_deleted":
		return "False", true
	default:
		return "", false
	}
	return OrNone(singleValues[name](t.Credentials)), true
}
