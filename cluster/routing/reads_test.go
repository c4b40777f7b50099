package routing

import (
	"strings"
	"testing"

	"glimpse/cachestore/chunk"
)

func TestOnlyValidReportsOfReadsCount(t *testing.T) {
	for report, want := range map[string]chunk.Reads{
		`[{"key": "k", "index": 1, "reads": 7, "later": true}]`:      7,
		`[{"key": "k", "index": -1, "reads": 7}]`:                    0,
		`[{"key": "k", "reads": 70000}]`:                             0,
		`[{"key": "` + strings.Repeat("k", 2000) + `", "reads": 7}]`: 0,
		`{`: 0,
	} {
		var got chunk.Reads
		err := New(Config{}).ReceiveReport([]byte(report), func(_ chunk.Key, _ int, v chunk.Visit) { got += v.Reads })
		if got != want || (err == nil) != (want > 0) {
			t.Errorf("%.60s: %d reads, %v", report, got, err)
		}
	}
}
