package doctor

import (
	"strings"
	"testing"

	"glimpse/proxy/sending/direct"
)

func TestRemedyIsNotCutFromCause(t *testing.T) {
	const cause, remedy = "the entry has scheme: http", "remove it"
	preview := func(o direct.Obstacle) func(*Report) {
		return func(r *Report) { judgePreview(direct.Preview{Enabled: true, Obstacle: &o}, r) }
	}
	for name, c := range map[string]struct {
		find  func(*Report)
		cause string
	}{
		"log":          {func(r *Report) { r.FindingsLog(SettingDoubtful).Warn(cause, "remedy", remedy) }, cause},
		"node":         {preview(direct.Obstacle{Text: cause + ": " + remedy, Cause: cause, Remedy: remedy}), cause},
		"earlier node": {preview(direct.Obstacle{Text: "no scheme: " + remedy}), "no scheme"},
	} {
		var r Report
		c.find(&r)
		if len(r.Findings) != 1 || !strings.Contains(r.Findings[0].Cause, c.cause) || r.Findings[0].Remedy != remedy {
			t.Errorf("%s: %+v", name, r.Findings)
		}
	}
}
