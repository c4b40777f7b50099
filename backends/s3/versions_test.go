package s3

import (
	"net/http"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// versitygw has no lifecycle rules.
func TestVersionsAreNamedUnlessRuleRemovesThem(t *testing.T) {
	answer := func(text string) http.HandlerFunc { return answerObject(200, []byte(text)) }
	status := func(s string) http.HandlerFunc {
		return answer("<VersioningConfiguration><Status>" + s + "</Status></VersioningConfiguration>")
	}
	rule := func(status, filter, expiry string) http.HandlerFunc {
		return answer("<LifecycleConfiguration><Rule><Status>" + status + "</Status>" + filter +
			"<NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays>" + expiry +
			"</NoncurrentVersionExpiration></Rule></LifecycleConfiguration>")
	}
	on, denied := status("Enabled"), answerStatus(403, "AccessDenied")
	none := answerStatus(404, "NoSuchLifecycleConfiguration")
	const remedy, right = "without versions", "s3:GetLifecycleConfiguration"
	for name, c := range map[string]struct {
		marker            string
		versioning, rules http.HandlerFunc
		end               string // "": no warning
	}{
		"no versions":            {"false", answer("<VersioningConfiguration/>"), none, ""},
		"simple server":          {"false", answerStatus(501, "NotImplemented"), none, ""},
		"no rights, no versions": {"false", denied, denied, ""},
		"no rights":              {"true", denied, denied, right},
		"no marker":              {"false", on, none, remedy},
		"suspended":              {"false", status("Suspended"), none, remedy},
		"rule":                   {"true", on, rule("Enabled", "<Filter><Prefix/></Filter>", ""), ""},
		"rule without filter":    {"true", on, rule("Enabled", "<Prefix/>", ""), ""},
		"disabled rule":          {"true", on, rule("Disabled", "<Filter/>", ""), remedy},
		"other prefix":           {"true", on, rule("Enabled", "<Filter><Prefix>logs/</Prefix></Filter>", ""), remedy},
		"other old prefix":       {"true", on, rule("Enabled", "<Prefix>logs/</Prefix>", ""), remedy},
		"tag":                    {"true", on, rule("Enabled", "<Filter><Tag><Key>k</Key></Tag></Filter>", ""), remedy},
		"keeps one": {
			"true", on, rule("Enabled", "<Filter/>", "<NewerNoncurrentVersions>1</NewerNoncurrentVersions>"), remedy,
		},
		"other rule": {
			"true", on, answer("<LifecycleConfiguration><Rule><Status>Enabled</Status></Rule></LifecycleConfiguration>"),
			remedy,
		},
	} {
		s, _ := startFaultyServer(t, func(w http.ResponseWriter, r *http.Request) {
			switch q := r.URL.Query(); {
			case q.Has("versioning"):
				c.versioning(w, r)
			case q.Has("lifecycle"):
				c.rules(w, r)
			default:
				answerObject(200, nil, "X-Amz-Delete-Marker", c.marker)(w, r)
			}
		})
		testkit.Must(t, s.Delete(t.Context(), s.locator("k")))
		if got := s.DescribeVersions(t.Context()); !strings.HasSuffix(got, c.end) || c.end == "" && got != "" {
			t.Errorf("%s: %q", name, got)
		}
	}
}
