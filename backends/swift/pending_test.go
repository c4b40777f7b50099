package swift

import (
	"slices"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

// The table contains sorted names and the keys of the unfinished uploads.
func TestPendingScannerFindsUploads(t *testing.T) {
	a, ab := upload{"a", uploadMark, "0123456789abcdef"}, upload{"a-b", uploadMark, "0123456789abcdef"}
	old := upload{"a", oldUploadMark, "0123456789abcdef"}
	for name, c := range map[string]struct {
		names []string
		want  []string
	}{
		"committed":             {[]string{"a", a.segmentName(1), a.segmentName(2)}, nil},
		"under way":             {[]string{a.segmentName(1), a.markerName()}, []string{"a"}},
		"begun":                 {[]string{a.markerName()}, []string{"a"}},
		"between":               {[]string{"a", a.segmentName(1), a.markerName()}, []string{"a"}},
		"without an object":     {[]string{a.segmentName(1)}, []string{"a"}},
		"another's object":      {[]string{"a", ab.segmentName(1)}, []string{"a-b"}},
		"both":                  {[]string{"a", "a-b", ab.segmentName(1), a.segmentName(1)}, nil},
		"committed earlier":     {[]string{"a", "a-00001", old.segmentName(1), a.segmentName(1)}, nil},
		"begun earlier":         {[]string{"a", old.segmentName(1), old.markerName()}, []string{"a"}},
		"Glance's uploads":      {[]string{"a-00001", "a-00002"}, nil},
		"what only looks alike": {[]string{"a-g0123456789abcdeg-00001", "a.g0123456789abcdef-00001", "-g0123456789abcdef-00001", "a-g0123456789abcdef-0000x", ".upload"}, nil},
	} {
		slices.Sort(c.names)
		var o pendingScanner
		var got []string
		fn := func(u upload, _ time.Time) error { got = append(got, u.object); return nil }
		for _, n := range c.names {
			testkit.Must(t, o.add(entry{Name: n}, fn))
		}
		if err := o.finishUpload(fn); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
	at := entry{Modified: "2026-11-25T10:00:01.234567"}.modified()
	if at.Unix() != 1795600801 {
		t.Error(at)
	}
}

// The manifest of an object can name the segments of others. A Delete must not remove them.
func TestForeignManifestsDeleteNoOtherObjects(t *testing.T) {
	for manifest, ok := range map[string]bool{
		"c/id-": true, "c/id-g0123456789abcdef-": true, "c/id/g0123456789abcdef-": true, "c_segments/id/1.0/10/5/": true,
		"c/": false, "c/i": false, "c/id": false, "c/other-": false, "c": false, "/id-": false, "c/%zz": false, "c/id2-": false,
	} {
		if _, _, err := splitManifest(manifest, "id"); (err == nil) != ok {
			t.Errorf("%s: %v", manifest, err)
		}
	}
}
