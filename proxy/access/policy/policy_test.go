package policy

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func creds(project string, roles ...string) Credentials {
	return Credentials{UserID: "u", ProjectID: project, Roles: roles}
}

// The tests of the package proxy compare the language with oslo.policy itself.
func TestPolicyRulesAreEvaluated(t *testing.T) {
	c := Credentials{UserID: "u", ProjectID: "p", Roles: []string{"member", "reader"}}
	target := Attributes{"project_id": "p", "other": "q", "visibility": "public", "empty": "", "null": None}
	for rule, want := range map[string]bool{
		"":                           true,
		"@":                          true,
		"!":                          false,
		"not !":                      true,
		"NOT @":                      false,
		"role:member":                true,
		"role:MEMBER":                true,
		"role:admin":                 false,
		"role:admin or role:member":  true,
		"role:admin and role:member": false,
		"role:member or role:admin and role:nobody":     true,
		"(role:member or role:admin) and role:nobody":   false,
		"not role:admin and role:member":                true,
		"not (role:admin or role:member)":               false,
		"project_id:%(project_id)s":                     true,
		"project_id:%(other)s":                          false,
		"project_id:%(missing)s":                        false,
		"not project_id:%(missing)s":                    true,
		"project_id:p":                                  true,
		"user_id:u":                                     true,
		"domain_id:%(empty)s":                           false,
		"domain_id:%(null)s":                            true,
		"'public':%(visibility)s":                       true,
		"\"private\":%(visibility)s":                    false,
		"'p-q':%(project_id)s-%(other)s":                true,
		"'p-p':%(project_id)s-%(other)s":                false,
		"'p-':%(project_id)s-%(missing)s":               false,
		"'100%':100%%":                                  true,
		"'%p%':%%%(project_id)s%%":                      true,
		"unknown_credential:x":                          false,
		"not unknown_credential:x":                      true,
		"((role:member))":                               true,
		"( role:member and project_id:%(project_id)s )": true,
		"roles:reader":                                  true,
		"rule:helper":                                   true,
		"not rule:helper":                               false,
	} {
		e, err := New(map[string]string{"r": rule, "helper": "role:member"}, nil)
		if err != nil {
			t.Errorf("%q: %v", rule, err)
			continue
		}
		if got := e.Allows("r", c, target); got != want {
			t.Errorf("%q: got %v", rule, got)
		}
	}
}

func TestMalformedRulesAreRefused(t *testing.T) {
	for _, rule := range []string{
		" ", "\t\n", "role:%", "role:a%b", "role:%(a)d", "role:%(a)d%(b)s", "a:%(b", "a:%()s", "a:%s",
		"(", ")", "role:a)", "(role:a", "and", "or role:a", "role:a or", "role:a role:b", "not", "role", ":x", "'a", "'a'", "http://x/", "'a b':x", "'a:b':x", "01:x", "[1]:x",
		strings.Repeat("(", 100) + "@" + strings.Repeat(")", 100), strings.Repeat("not ", 100) + "@", strings.Repeat("@ or ", 1<<18) + "@",
	} {
		if _, err := New(map[string]string{"r": rule}, nil); err == nil {
			t.Errorf("%.40q is accepted", rule)
		}
	}
}

func TestInvalidOverridesAreRefused(t *testing.T) {
	wide := map[string]string{"w20": "!", "get_image": "rule:w0"}
	for i := range 20 { // a million checks
		wide[fmt.Sprint("w", i)] = fmt.Sprintf("rule:w%d or rule:w%d", i+1, i+1)
	}
	for want, overrides := range map[string]map[string]string{
		`refers to the rule "trsuted", which does not exist`:         {"get_image": "not rule:trsuted", "trusted": "role:a", "get_images": "rule:trusted"},
		`"get_image" refers to itself`:                               {"get_image": "role:a or not rule:get_image"},
		`refers to itself, directly or through`:                      {"get_image": "rule:a", "a": "rule:b", "b": "rule:a"},
		`consists of more than 20000 checks`:                         wide,
		`rule "get_image": a parenthesis is not closed in "(role:a"`: {"get_image": "(role:a"},

		`"role:a role:b"`: {"get_image": "role:a role:b"},
	} {
		if _, err := New(Defaults(), overrides); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got the error %v, want %s", overrides, err, want)
		}
	}
	if _, err := New(Defaults(), map[string]string{"default": "role:admin", "copy_from": "", "get_image": "rule:mine", "mine": ""}); err != nil {
		t.Error(err)
	}
}

// The letters in the table stand for callers. a is an admin and s a service. m and r are
// a member and a reader of the project that owns the image, o and O of another project.
func TestDefaultRules(t *testing.T) {
	e, err := New(Defaults(), nil)
	testkit.Must(t, err)
	who := map[byte]Credentials{
		'a': creds("x", "admin"), 'm': creds("p", "member"), 'r': creds("p", "reader"),
		'o': creds("q", "member"), 'O': creds("q", "reader"), 's': creds("svc", "service"),
	}
	for _, c := range []struct{ rule, visibility, want string }{
		{"get_image", "private", "ar"},
		{"get_image", "public", "arO"},
		{"get_image", "shared", "arO"},
		{"get_image", "community", "arO"},
		{"download_image", "private", "am"},
		{"download_image", "public", "amo"},
		{"get_images", "private", "ar"},
		{"add_image", "private", "am"},
		{"delete_image", "public", "am"},
		{"modify_image", "public", "am"},
		{"upload_image", "private", "am"},
		{"publicize_image", "private", "a"},
		{"communitize_image", "private", "am"},
		{"deactivate", "private", "am"},
		{"copy_image", "private", "a"},
		{"fetch_image_location", "private", "as"},
		{"stores_info_detail", "private", "as"},
		{"add_image_location", "private", "ams"},
		{"tasks_api_access", "private", "a"},
		{"metadef_admin", "private", "a"},
		{"get_metadef_namespace", "public", "arO"},
		{"add_metadef_tags", "public", "a"},
		{"get_member", "shared", "ar"},
		{"get_task", "private", "amroOs"},
		{"nothing_of_the_kind", "public", ""},
	} {
		target := Attributes{"project_id": "p", "owner": "p", "visibility": c.visibility}
		for _, k := range []byte("amroOs") {
			if got, want := e.Allows(c.rule, who[k], target), strings.IndexByte(c.want, k) >= 0; got != want {
				t.Errorf("%s of a %s image by %c: got %v", c.rule, c.visibility, k, got)
			}
		}
	}
	if !e.Allows("modify_member", creds("q", "member"), Attributes{"member_id": "q"}) || e.Allows("modify_member", creds("p", "member"), Attributes{"member_id": "q"}) {
		t.Error("a share is accepted by the wrong project")
	}
}

func TestOnlyProjectScopeIsAccepted(t *testing.T) {
	system, domain := creds("", "admin"), creds("", "admin")
	system.SystemScope, domain.DomainID = "all", "d"
	for _, anyScope := range []bool{false, true} {
		e, err := Configure(Config{AnyScope: anyScope})
		testkit.Must(t, err)
		for _, c := range []Credentials{system, domain} {
			if e.Allows("get_image", c, Attributes{"project_id": "p"}) != anyScope {
				t.Errorf("AnyScope %v: wrong result for %+v", anyScope, c)
			}
		}
	}
}

func TestRulesWithMistakesRefuse(t *testing.T) {
	e, err := New(Defaults(), map[string]string{
		"get_image": "role:admin or", "download_image": "not rule:get_image", "upload_image": "rule:download_image or role:member",
		"delete_image": "not rule:missing", "modify_image": "rule:circle", "circle": "not rule:modify_image",
	})
	if err == nil || strings.Count(err.Error(), "\n") != 2 {
		t.Errorf("want one line for each of three mistakes: %v", err)
	}
	for _, rule := range []string{"get_image", "download_image", "upload_image", "delete_image", "modify_image"} {
		if e.Allows(rule, creds("p", "admin", "member"), nil) {
			t.Errorf("%s allows", rule)
		}
	}
	if !e.Allows("publicize_image", creds("p", "admin"), nil) {
		t.Error("a rule without a mistake refuses")
	}
}

func TestOverrideReplacesDefault(t *testing.T) {
	e, err := New(Defaults(), map[string]string{"publicize_image": "rule:trusted", "trusted": "role:publisher"})
	testkit.Must(t, err)
	if !e.Allows("publicize_image", creds("p", "publisher"), nil) || e.Allows("publicize_image", creds("p", "admin"), nil) {
		t.Error("it does not")
	}
	if _, err := New(Defaults(), map[string]string{"get_image": "role:"}); err != nil {
		t.Error(err)
	}
	if _, err := New(Defaults(), map[string]string{"get_image": "("}); err == nil || !strings.Contains(err.Error(), "get_image") {
		t.Errorf("a broken override: %v", err)
	}
}

func TestUnusedOverridesAreReported(t *testing.T) {
	e, err := New(Defaults(), map[string]string{"get_imagge": "role:admin", "mine": "", "get_image": "rule:mine", "copy_from": ""})
	testkit.Must(t, err)
	if got := e.Unused(); !slices.Equal(got, []string{"get_imagge"}) {
		t.Errorf("got %v", got)
	}
}

func TestTenThousandRules(t *testing.T) {
	rules := map[string]string{"r10000": "rule:last", "last": "role:member", "download_image": "rule:r0"}
	var projects []string
	for i := range 10_000 {
		rules[fmt.Sprint("r", i)] = fmt.Sprint("rule:r", i+1)
		projects = append(projects, fmt.Sprintf("project_id:%032x", i))
	}
	rules["get_image"] = strings.Join(projects, " or ")
	e, err := New(Defaults(), rules)
	testkit.Must(t, err)
	if !e.Allows("get_image", creds(fmt.Sprintf("%032x", 9999)), nil) || !e.Allows("download_image", creds("p", "member"), nil) || e.Allows("download_image", creds("p", "reader"), nil) {
		t.Error("a long rule gives a wrong result")
	}
	rules["last"] = "rule:r0"
	if _, err := New(Defaults(), rules); err == nil || !strings.Contains(err.Error(), "refers to itself") {
		t.Errorf("a circle of 10,000 rules: %v", err)
	}
}

func FuzzParse(f *testing.F) {
	for _, rule := range Defaults() {
		f.Add(rule)
	}
	for _, rule := range []string{"", "@", "!", "not not @", "((@))", "'a b':%(c)s", "a:%(b", "role:%(x)s or (", "\"", "'':''", "%(a)s:%(b)s", "a:%(b)s%%%(c)s", " "} {
		f.Add(rule)
	}
	f.Fuzz(func(t *testing.T, rule string) {
		e, err := New(map[string]string{"r": rule}, nil)
		if err != nil || rule == "" {
			return
		}
		n, err := New(map[string]string{"r": "not (" + rule + ")"}, nil)
		if err != nil { // the nesting is too deep or the rule too long
			return
		}
		if e.Allows("r", Credentials{}, nil) == n.Allows("r", Credentials{}, nil) {
			t.Errorf("%q and its opposite have the same result", rule)
		}
	})
}

func TestAdminsOfOtherProjectsAreNoAdmins(t *testing.T) {
	e, err := New(Defaults(), map[string]string{"context_is_admin": "role:admin and is_admin_project:True and project_id:%(project)s"})
	testkit.Must(t, err)
	c := creds("p", "admin")
	if !e.IsAdmin(c) {
		t.Error("the admin of the admin project is no admin")
	}
	if c.NotAdminProject = true; e.IsAdmin(c) || e.Allows("delete_image", c, Attributes{"project_id": "other"}) {
		t.Error("an admin of another project is an admin")
	}
}
