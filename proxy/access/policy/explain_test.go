package policy

import (
	"fmt"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestExplanationNamesDecisiveChecks(t *testing.T) {
	e, err := New(map[string]string{
		"admin": "role:admin",
		"read":  "rule:admin or role:reader and (project_id:%(owner)s or 'public':%(visibility)s)",
		"lock":  "not 'yes':%(locked)s and not 'a%%b':%(missing)s",
		"empty": "",
	}, nil)
	testkit.Must(t, err)
	target := Attributes{"owner": "q", "visibility": "public", "locked": "yes"}
	for _, c := range []struct {
		rule    string
		caller  Credentials
		allowed bool
		want    string
	}{
		{"read", creds("p", "admin"), true, "rule:admin true [role:admin true (the caller's roles are admin)]"},
		{"read", creds("p", "reader"), true, "role:reader true (the caller's roles are reader) 'public':%(visibility)s true (visibility is public)"},
		{"read", creds("p"), false, "rule:admin false [role:admin false (the caller has no role)] role:reader false (the caller has no role)"},
		{"lock", creds("p"), false, "'yes':%(locked)s true (locked is yes)"},
		{"empty", creds("p"), true, "@ true (true for everybody)"},
		{"none", creds("p"), false, "none false (this rule does not exist)"},
	} {
		allowed, reasons := e.Explain(c.rule, c.caller, target)
		if got := reasonsText(reasons); allowed != c.allowed || got != c.want {
			t.Errorf("%s: %v, %s", c.rule, allowed, got)
		}
	}
	if _, reasons := e.Explain("lock", creds("p"), nil); reasonsText(reasons) != "'yes':%(locked)s false (locked does not exist) 'a%%b':%(missing)s false (missing does not exist)" {
		t.Error(reasonsText(reasons))
	}
}

func reasonsText(reasons []Reason) string {
	var words []string
	for _, r := range reasons {
		text := fmt.Sprint(r.Check, " ", r.True)
		if r.Values != "" {
			text += " (" + r.Values + ")"
		}
		if len(r.Reasons) > 0 {
			text += " [" + reasonsText(r.Reasons) + "]"
		}
		words = append(words, text)
	}
	return strings.Join(words, " ")
}
