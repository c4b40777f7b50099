package doctor

import "testing"

func TestFileLimitThatCapsConnectionsIsNoted(t *testing.T) {
	for _, c := range []struct{ files, notes, findings int }{{1024, 1, 1}, {16384, 1, 0}, {65536, 0, 0}} {
		var r Report
		judgeFileLimit(c.files, c.files/3, 20000, &r)
		if len(r.Notes) != c.notes || len(r.Findings) != c.findings {
			t.Errorf("%d files: %+v", c.files, r)
		}
	}
}
