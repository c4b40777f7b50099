//go:build servers

package commands

import (
	"testing"

	"glimpse/bench/testenv"
	"glimpse/cmd/glimpse/client/imageapi"
)

func TestImageCommandsWorkWithGlance(t *testing.T) {
	testenv.Need(t, "glance-api", "mariadbd")
	dsn := testenv.MariaDB(t)
	testenv.GlanceDB(t, dsn)
	s := testService{t: t, url: testenv.Glance(t, dsn, t.TempDir()).URL("")}
	checkImageCommands(s)
	if text := captureStderr(t, func() { s.user("image show --json debian", 0, `"instant_boot": null`) }); text != "" {
		t.Error(text)
	}
	s.user("image show DEBIAN", 0) // MariaDB ignores the case
	s.user("image delete DEBIAN", 3)

	// The commands on the database find the same images.
	s.sets = []string{"--set", "registry.url=" + dsn, "--set", "data_dir=" + t.TempDir(), "--set", "listen.ops=" + testenv.FreeAddress(t)}
	s.operator("db sync", 0)
	upper := s.create(imageapi.Record{"name": "DEBIAN"})
	s.operator("policy check --as admin get_image DEBIAN", 0, upper)
	s.operator("policy check --as admin get_image Debian", 2, upper, "queued, created 20")
	s.operator("cache pin 😀", 1, "no image has the id or name")
}
