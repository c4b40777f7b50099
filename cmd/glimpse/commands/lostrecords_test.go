package commands

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node"
)

func TestLostRecordsAreNamedAndKeepTheirBackup(t *testing.T) {
	const gone = "records of the images are gone"
	api, folder, backup := testenv.FreeAddress(t), t.TempDir(), filepath.Join(t.TempDir(), "backup")
	sets := []string{
		"data_dir=" + t.TempDir(), "listen.api=" + api, "listen.ops=" + testenv.FreeAddress(t),
		"registry.url=sqlite:" + filepath.Join(folder, "registry.db"), "limits.shutdown_delay=0s",
		"cache.memory.size=32MiB",
	}
	s := testService{t: t, url: "http://" + api}
	for _, set := range sets {
		s.sets = append(s.sets, "--set", set)
	}
	withNode := func(use func()) {
		c, err := config.Load("", nil, sets)
		testkit.Must(t, err)
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		n, err := node.New(ctx, node.Options{Config: c, Log: slog.New(slog.DiscardHandler)})
		testkit.Must(t, err)
		running.Go(func() { _ = n.Run(ctx, t.Context()) })
		use()
	}
	// The exit codes of these commands also depend on the machine.
	expect := func(line string, want bool) {
		t.Helper()
		_, out, errs := runCommand(append(strings.Fields(line), s.sets...)...)
		if strings.Contains(strings.Join(strings.Fields(out+errs), " "), gone) != want {
			t.Errorf("%s: the loss is named: %v\n%s%s", line, !want, out, errs)
		}
	}
	expectAll := func(want bool) {
		t.Helper()
		for _, line := range []string{"top --once", "doctor", "db check --json"} {
			expect(line, want)
		}
	}
	lose := func() { testkit.Must(t, os.RemoveAll(folder)) }

	var id string
	withNode(func() {
		expectAll(false)
		id = s.pushText("", "data")
		s.operator("db backup "+backup, 0)
	})
	lose()
	expect("doctor", true)
	withNode(func() {
		expectAll(true)
		s.operator("db check", 1, "keep the object")
		s.operator("db backup "+backup, 1, gone)
		s.operator("db backup "+backup+"2", 0)
	})
	s.operator("db restore --replace "+backup, 0)
	withNode(func() {
		expectAll(false)
		s.user("image show "+id, 0)
	})

	lose()
	s.operator("db sync --accept-empty", 0)
	withNode(func() { expectAll(false) })
}
