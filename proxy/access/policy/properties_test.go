package policy

import (
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// The tests of the package cmd/glimpse/config/policyfiles compare the protections with Glance itself.
func TestPropertyRulesApplyInOrder(t *testing.T) {
	everybody := map[PropertyAction]string{CreateProperty: "@", ReadProperty: "@", UpdateProperty: "@", DeleteProperty: "@"}
	e, err := Configure(Config{Properties: []PropertyRule{
		{Names: "^billing_", Allowed: map[PropertyAction]string{CreateProperty: "Admin, biller", ReadProperty: "@", UpdateProperty: "!", DeleteProperty: ""}},
		{Names: "^[a-y]", Allowed: everybody},
	}})
	testkit.Must(t, err)
	biller, member := creds("p", "biller"), creds("p", "member")
	service := member
	service.ServiceRoles = []string{"biller"}
	for _, c := range []struct {
		name   string
		action PropertyAction
		caller Credentials
		want   bool
	}{
		{"billing_code", CreateProperty, biller, true},
		{"billing_code", CreateProperty, service, true},
		{"billing_code", CreateProperty, member, false},
		{"billing_code", ReadProperty, member, true},
		{"billing_code", UpdateProperty, creds("p", "admin"), false},
		{"billing_code", DeleteProperty, creds("p", "admin"), false},
		{"x", DeleteProperty, member, true},
		{"z", ReadProperty, creds("p", "admin"), false},
	} {
		if got := e.AllowsProperty(c.name, c.action, c.caller); got != c.want {
			t.Errorf("%s %s by %v: got %v", c.action, c.name, c.caller.Roles, got)
		}
	}
}

func TestInvalidPropertyRulesAreRefused(t *testing.T) {
	allow := func(text string) map[PropertyAction]string { return map[PropertyAction]string{CreateProperty: text} }
	for want, c := range map[string]Config{
		"[(] is not a regular expression":   {Properties: []PropertyRule{{Names: "("}}},
		"exclude each other":                {Properties: []PropertyRule{{Names: "a", Allowed: allow("@, !")}}},
		`the policy rule "x" does not exis`: {Properties: []PropertyRule{{Names: "a", Allowed: allow("x")}}, PropertiesByPolicy: true},
		"only one policy rule":              {Properties: []PropertyRule{{Names: "a", Allowed: allow("a,b")}}, PropertiesByPolicy: true},
	} {
		if e, err := Configure(c); e != nil || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestUnclearPermissionsAreListed(t *testing.T) {
	e, err := Configure(Config{Properties: []PropertyRule{
		{Names: "a", Allowed: map[PropertyAction]string{CreateProperty: "admin # since May", ReadProperty: "Cloud Admin,@", UpdateProperty: "a;b", DeleteProperty: `"admin"`}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(e.UnclearPermissions(), " "); got != "[a] create [a] update [a] delete" {
		t.Error(got)
	}
}
