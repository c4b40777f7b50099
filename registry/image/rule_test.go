package image

import "testing"

func TestRuleRequiresAllItsConditions(t *testing.T) {
	name, owner := "ubuntu-24.04/server", "p1"
	m := Image{
		Name: &name, Owner: &owner, Visibility: Public, Tags: []string{"old", "golden"},
		Properties: map[string]string{"os_distro": "ubuntu", "empty": ""},
	}
	for _, c := range []struct {
		rule Rule
		want bool
	}{
		{Rule{Tag: "golden"}, true},
		{Rule{Tag: "gold"}, false},
		{Rule{Visibility: "public"}, true},
		{Rule{Visibility: "private"}, false},
		{Rule{Owner: "p1"}, true},
		{Rule{Owner: "p2"}, false},
		{Rule{Property: map[string]string{"os_distro": "ubuntu"}}, true},
		{Rule{Property: map[string]string{"os_distro": "ubuntu", "missing": ""}}, false},
		{Rule{Property: map[string]string{"os_distro": "debian"}}, false},
		{Rule{Name: "ubuntu-*"}, true},
		{Rule{Name: "*24*serv*"}, true},
		{Rule{Name: "ubuntu-24.04/server*"}, true},
		{Rule{Name: "ubuntu-24.04/server"}, true},
		{Rule{Name: "ubuntu-"}, false},
		{Rule{Name: "*server*server"}, false},
		{Rule{Name: "*/*-*"}, false},
		{Rule{Tag: "golden", Visibility: "public", Owner: "p1", Name: "ubuntu-*", Property: map[string]string{"empty": ""}}, true},
		{Rule{Tag: "golden", Visibility: "public", Owner: "p1", Name: "debian-*"}, false},
	} {
		if got := c.rule.Matches(m); got != c.want {
			t.Errorf("%+v: %v", c.rule, got)
		}
	}
	if (Rule{Name: "*"}).Matches(Image{}) || (Rule{Owner: "p1"}).Matches(Image{}) {
		t.Error("an image without name and owner matches")
	}
}

func TestRuleNeedsAValidCondition(t *testing.T) {
	valid := []Rule{{Tag: "a"}, {Property: map[string]string{"a": ""}}, {Visibility: "private"}, {Owner: "p1"}, {Name: "*"}}
	if errs := CheckRules(valid); len(errs) > 0 {
		t.Error(errs)
	}
	if errs := CheckRules([]Rule{{}, {Visibility: "all"}}); len(errs) != 2 {
		t.Errorf("two wrong rules: %v", errs)
	}
}
