package commands

import (
	"strings"
	"testing"
)

func TestStoreKeepShowsWhatARuleWouldCopy(t *testing.T) {
	s := startTestNode(t, noStaleRecords, "stores.site.type=file", "stores.site.path="+t.TempDir())
	golden := s.pushText("--tag golden", "golden")
	s.pushText("", "plain")
	s.operator("store keep", 0, "No store has the key keep")
	s.operator(`store keep site --rule {"tag":"golden"}`, 0, golden, "site: 1 to copy (6 B), 0 skipped, 0 already in the store")
	s.operator(`store keep --set stores.site.keep=[{"tag":"golden"}] --json`, 0, golden, `"action": "copy"`)
	s.operator(`store keep main --rule {"tag":"golden"}`, 0, "main: 0 to copy (0 B), 0 skipped, 1 already in the store")
	s.operator(`store keep site --rule {"tags":"golden"}`, 1, "the conditions are")
	s.operator(`store keep site --rule {}`, 1, "no condition")
	said := captureStderr(t, func() { s.operator(`store keep site --rule {"property":{"disk_format":"raw"}}`, 0, "site: 0 to copy") })
	if !strings.Contains(said, "disk_format is not a custom property") {
		t.Errorf("no warning: %q", said)
	}
	s.operator(`store keep nowhere`, 1, "nowhere")
	s.operator(`store keep --set stores.site.keep=[{}]`, 1, "stores.site.keep: rule 1 has no condition")
	s.operator(`store keep --set stores.site.keep=[{"tag":"a"}] --set stores.site.read_only=true`, 1, "read-only")
	if m := s.record(golden); m["stores"] != "main" {
		t.Errorf("the preview has changed the image: %v", m)
	}
}
