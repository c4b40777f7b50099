package commands

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"glimpse/cmd/glimpse/config"
)

func TestDurationsAreLoggedInSeconds(t *testing.T) {
	for format, want := range map[string]string{"json": `"duration":1.5,"group":{"wait":90}`, "text": "duration=1.5 group.wait=90"} {
		var out bytes.Buffer
		newLog(config.Log{Format: format}, slog.LevelInfo, &out).Info("x", "duration", 1500*time.Millisecond, slog.Group("group", "wait", 90*time.Second))
		if !strings.Contains(out.String(), want) {
			t.Errorf("%s: %s", format, &out)
		}
	}
}
