package api

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/access/policy"
	"glimpse/registry/image"
)

// policyCase is a policy evaluation that both Glance and Glimpse make. The JSON fields have
// the names of Glance's database and of oslo.context.
type policyCase struct {
	Rules      map[string]string `json:"rules"`
	Image      map[string]any    `json:"image"`
	Properties map[string]string `json:"properties"`
	Tags       []string          `json:"tags"`
	Caller     map[string]any    `json:"caller"`

	DefaultRule string `json:"default_rule"` // "": the case has its own rules
	OldDefaults bool   `json:"old_defaults"`

	credentials policy.Credentials
	image       image.Image
}

// policyGenerator generates random rules, images and callers.
type policyGenerator struct{ *rand.Rand }

func pickOne[T any](r policyGenerator, from ...T) T { return from[r.IntN(len(from))] }

func (r policyGenerator) randomCheck() string {
	value := func() string {
		return pickOne(r, "%(project_id)s", "%(owner)s", "%(member_id)s", "%(visibility)s", "%(status)s", "%(name)s", "%(id)s", "%(billing)s", "%(missing)s",
			"%(min_disk)s", "%(min_ram)s", "%(size)s", "%(virtual_size)s", "%(protected)s", "%(os_hidden)s", "%(disk_format)s", "%(container_format)s",
			"%(checksum)s", "%(os_hash_algo)s", "%(os_hash_value)s", "%(tags)s", "%(created_at)s", "%(kernel_id)s", "%(extra_properties)s", "%(context)s",
			"%(billing)s-%(visibility)s", "100%%", "p", "None", "True", "5", "", "licensed", "%%(a)s")
	}
	return pickOne(r,
		"@", "!", "role:"+pickOne(r, "admin", "member", "MEMBER", "reader", "%(billing)s", "%(missing)s"), "rule:"+pickOne(r, "a", "b"),
		pickOne(r, "project_id", "user_id", "roles", "service_roles", "domain_id", "user_domain_id", "project_domain_id", "is_admin_project", "system_scope", "system", "service_user_id", "service_project_id", "service_user_domain_id", "service_project_domain_id", "is_admin", "tenant", "unknown", "a.b")+":"+value(),
		pickOne(r, "'licensed'", `"licensed"`, "'public'", "'private'", "'shared'", "'active'", "None", "True", "False", "0", "5", "''", "'licensed-public'", "'100%'", "'%(a)s'")+":"+value())
}

// randomRule returns a valid rule.
func (r policyGenerator) randomRule(depth int) string {
	if depth == 0 {
		return r.randomCheck()
	}
	sub := func() string { return r.randomRule(r.IntN(depth)) }
	return pickOne(r, sub, func() string { return pickOne(r, "not ", "NOT ") + sub() }, func() string { return "(" + sub() + ")" }, func() string { return "( " + sub() + " )" },
		func() string { return sub() + " and " + sub() }, func() string { return sub() + " or " + sub() },
		func() string { return sub() + "\n  AND not (" + sub() + " or " + sub() + ")" })()
}

func (r policyGenerator) breakRule(rule string) string {
	words := strings.Split(rule, " ")
	at := r.IntN(len(words))
	switch r.IntN(3) {
	case 0:
		words = append(words[:at], words[at+1:]...)
	case 1:
		words[at] += pickOne(r, " and", " or", " not", " (", ")", " @", " 'a b':c")
	default:
		words[at] = strings.Trim(words[at], "()")
	}
	return strings.Join(words, " ")
}

func (r policyGenerator) randomCase() policyCase {
	text := func(from ...string) *string {
		if s := pickOne(r, from...); s != "" {
			return &s
		}
		return nil
	}
	c := policyCase{Rules: map[string]string{"rule": r.randomRule(4), "a": r.randomCheck(), "b": r.randomCheck()}, Tags: []string{"t"}, Properties: map[string]string{}}
	for strings.Contains(c.Rules["a"]+c.Rules["b"], "rule:") { // rules that refer to each other could be circular
		c.Rules["a"], c.Rules["b"] = r.randomCheck(), r.randomCheck()
	}
	if r.IntN(5) == 0 {
		c.Rules["rule"] = r.breakRule(c.Rules["rule"])
	}
	for _, name := range []string{"billing", "context", "kernel_id", "extra"} {
		if r.IntN(2) == 0 {
			c.Properties[name] = pickOne(r, "licensed", "member", "5", "True", "None")
		}
	}
	size := r.Int64N(7)
	m := image.Image{
		ID: pickOne(r, "p", "i"), Name: text("", "p", "licensed"), Status: pickOne(r, image.Active, image.Queued), Owner: text("", "p", "p", "q"),
		Visibility: pickOne(r, image.Public, image.Private, image.Shared, image.Community), MinDisk: pickOne(r, int64(0), 5), MinRAM: pickOne(r, int64(0), 5),
		Protected: r.IntN(2) == 0, Hidden: r.IntN(2) == 0, DiskFormat: text("", "raw"), ContainerFormat: text("", "bare"), Checksum: text("", "5"),
		HashAlgo: text("", "sha512"), HashValue: text("", "5"), Properties: c.Properties, Tags: c.Tags, CreatedAt: time.Unix(0, 0),
	}
	if m.Status != image.Queued {
		m.Size = &size
	}
	c.image = m
	c.Image = map[string]any{
		"id": m.ID, "name": m.Name, "status": m.Status, "owner": m.Owner, "visibility": m.Visibility, "min_disk": m.MinDisk, "min_ram": m.MinRAM,
		"protected": m.Protected, "os_hidden": m.Hidden, "disk_format": m.DiskFormat, "container_format": m.ContainerFormat, "checksum": m.Checksum,
		"os_hash_algo": m.HashAlgo, "os_hash_value": m.HashValue, "size": m.Size, "virtual_size": m.VirtualSize, "created_at": "1970-01-01 00:00:00", "updated_at": "1970-01-01 00:00:00",
	}
	k := policy.Credentials{
		UserID: "u", UserDomainID: pickOne(r, "", "5"), ProjectID: pickOne(r, "p", "p", "q"), ProjectDomainID: pickOne(r, "", "5"),
		Roles: pickOne(r, []string{}, []string{"member", "reader"}, []string{"reader"}, []string{"admin"}), ServiceRoles: pickOne(r, []string{}, []string{"licensed"}, []string{"Licensed"}),
		ServiceUserID: pickOne(r, "", "5"), ServiceUserDomainID: pickOne(r, "", "5"), ServiceProjectID: pickOne(r, "", "p"), ServiceProjectDomainID: pickOne(r, "", "5"),
	}
	k.NotAdminProject = r.IntN(3) == 0
	c.credentials = k
	c.Caller = map[string]any{"is_admin_project": !k.NotAdminProject, "user_id": k.UserID, "project_id": k.ProjectID, "roles": k.Roles, "service_roles": k.ServiceRoles}
	for name, v := range map[string]string{
		"user_domain_id": k.UserDomainID, "project_domain_id": k.ProjectDomainID, "service_user_id": k.ServiceUserID,
		"service_user_domain_id": k.ServiceUserDomainID, "service_project_id": k.ServiceProjectID, "service_project_domain_id": k.ServiceProjectDomainID,
	} {
		if v != "" {
			c.Caller[name] = v
		}
	}
	if r.IntN(3) == 0 {
		r.useDefaultRule(&c)
	}
	return c
}

// useDefaultRule makes a case for one of Glance's default rules.
func (r policyGenerator) useDefaultRule(c *policyCase) {
	c.DefaultRule, c.OldDefaults = pickOne(r, glanceRules...), r.IntN(2) == 0
	switch r.IntN(10) {
	case 0:
		c.credentials.SystemScope, c.Caller["system_scope"] = "all", "all"
	case 1:
		c.credentials.DomainID, c.Caller["domain_id"] = "d", "d"
	}
}

// glanceRules are the rules of Glance 25.1 that belong to an action.
var glanceRules = strings.Fields(`add_image delete_image get_image get_images modify_image publicize_image communitize_image download_image upload_image
	delete_image_location get_image_location set_image_location add_member delete_member get_member get_members modify_member manage_image_cache
	deactivate reactivate copy_image get_task get_tasks add_task modify_task tasks_api_access get_metadef_namespace get_metadef_namespaces
	modify_metadef_namespace add_metadef_namespace delete_metadef_namespace get_metadef_object get_metadef_objects modify_metadef_object
	add_metadef_object delete_metadef_object list_metadef_resource_types get_metadef_resource_type add_metadef_resource_type_association
	remove_metadef_resource_type_association get_metadef_property get_metadef_properties modify_metadef_property add_metadef_property
	remove_metadef_property get_metadef_tag get_metadef_tags modify_metadef_tag add_metadef_tag add_metadef_tags delete_metadef_tag
	delete_metadef_tags cache_image cache_list cache_delete stores_info_detail`)

func TestExplanationHasResultOfRule(t *testing.T) {
	seed := testkit.Seed(t)
	r := policyGenerator{rand.New(rand.NewPCG(seed, 0))}
	for range 2000 {
		c := r.randomCase()
		e, _ := policy.New(c.Rules, nil)
		target := imageTarget{image: &c.image, project: c.credentials.ProjectID}
		explained, reasons := e.Explain("rule", c.credentials, target)
		if explained != e.Allows("rule", c.credentials, target) || len(reasons) == 0 {
			t.Fatalf("seed %d: %v, %v for %+v", seed, explained, reasons, c)
		}
	}
}
