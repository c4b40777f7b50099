package policyfiles

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"glimpse/proxy/access/policy"
)

// protectionCase is a property protection file that both Glance and Glimpse evaluate.
type protectionCase struct {
	Text     string           `json:"text"`
	Format   string           `json:"format"`
	Accesses []propertyAccess `json:"accesses"`
}

type propertyAccess struct {
	Name         string                `json:"name"`
	Action       policy.PropertyAction `json:"action"`
	Roles        []string              `json:"roles"`
	ServiceRoles []string              `json:"service_roles"`
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func randomProtections(r *rand.Rand) protectionCase {
	c := protectionCase{Format: pick(r, "roles", "policies")}
	permissions := []string{"admin", "Member", "admin,member", " reader , admin", "@", "!", "", "admin,@", "member,\n  reader", "member,\n  # reader\n  ; reader\n\n  admin", "admin;member", `"admin"`}
	if c.Format == "policies" {
		permissions = []string{"members", "others", "context_is_admin", "default", "@", "!", ""}
	}
	if r.IntN(8) == 0 {
		permissions = append(permissions, "@,!", "members,others")
	}
	sections := []string{"^x_.*", "^a", "b$", "c", "^[^o].*", "x|y", "^os_", ".*", "(?i)^BIG"}
	r.Shuffle(len(sections), func(i, j int) { sections[i], sections[j] = sections[j], sections[i] })
	indent := pick(r, "", "", " ")
	var b strings.Builder
	if r.IntN(20) == 0 {
		b.WriteString("[DEFAULT]\nread = @\n")
	}
	for _, name := range sections[:1+r.IntN(4)] {
		fmt.Fprintf(&b, "# comment\n[%s]\n", name)
		for _, action := range policy.PropertyActions {
			if r.IntN(60) > 0 {
				fmt.Fprintf(&b, "%s%s%s%s\n", pick(r, "", "  # comment\n")+indent, pick(r, string(action), strings.ToUpper(string(action))), pick(r, " = ", "=", ": "), pick(r, permissions...))
			}
		}
		b.WriteString(pick(r, "", "\n", "; comment\n"))
	}
	c.Text = b.String()
	for range 20 {
		c.Accesses = append(c.Accesses, propertyAccess{
			Name: pick(r, "x_1", "abc", "b", "c", "os_glance_x", "big", "y", "zzz"), Action: pick(r, policy.PropertyActions...),
			Roles: pick(r, []string{}, []string{"member", "reader"}, []string{"admin"}, []string{"reader"}), ServiceRoles: pick(r, []string{}, []string{}, []string{"member"}),
		})
	}
	return c
}

// evaluate returns nil if Glimpse refuses the file.
func (c protectionCase) evaluate() (results []bool, err error) {
	rules, err := decodePropertyProtections(c.Text)
	if err != nil {
		return nil, err
	}
	e, err := policy.Configure(policy.Config{
		Overrides: map[string]string{"members": "role:member", "others": "not role:member"}, Properties: rules, PropertiesByPolicy: c.Format == "policies",
	})
	if err != nil {
		return nil, err
	}
	for _, a := range c.Accesses {
		results = append(results, e.AllowsProperty(a.Name, a.Action, policy.Credentials{ProjectID: "p", Roles: a.Roles, ServiceRoles: a.ServiceRoles}))
	}
	return results, nil
}

func FuzzPropertyProtections(f *testing.F) {
	r := rand.New(rand.NewPCG(1, 0))
	for range 10 {
		f.Add(randomProtections(r).Text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		c := protectionCase{Text: text, Accesses: []propertyAccess{{Name: "other", Action: policy.ReadProperty}}}
		if results, err := c.evaluate(); err == nil && results[0] && !strings.Contains(text, "@") {
			t.Errorf("everybody can read a property, although no rule has an @: %q", text)
		}
	})
}
