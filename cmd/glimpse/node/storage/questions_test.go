package storage

import (
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/registry"
	"glimpse/registry/base/pause"
)

// addNode records a running node. A node with stores also answers questions, and one without is an earlier version.
func addNode(t *testing.T, a *Admin, row registry.NodeRow, stores map[string]config.Store) {
	if stores != nil {
		s := announceSite(t, a.DB, row.ID, stores)
		n, err := s.openForCommand(s.Log)
		testkit.Must(t, err)
		var answering sync.WaitGroup
		answering.Go(func() {
			for ctx := t.Context(); pause.For(ctx, 20*time.Millisecond) == nil; {
				taken, _ := a.DB.Questions.TakeQuestions(context.WithoutCancel(ctx), row.ID)
				for id, text := range taken {
					_ = n.answerCommand(ctx, id, text)
				}
			}
		})
		t.Cleanup(answering.Wait)
		row.Stores = slices.Collect(maps.Keys(stores))
	}
	row.Epoch, row.TTL = 1, time.Hour
	testkit.Must(t, a.DB.Nodes.SaveHeartbeat(t.Context(), row))
}

func TestMoveNeedsReadOfRunningNode(t *testing.T) {
	for name, c := range map[string]struct {
		nodes []string
		want  string
	}{
		"no node runs":               {nil, errUnread.Error()},
		"all read":                   {[]string{"good"}, ""},
		"one has another folder":     {[]string{"good", "elsewhere"}, "(elsewhere); "},
		"all read through others":    {[]string{"distant"}, errUnread.Error()},
		"a hypervisor lacks a store": {[]string{"good", "client"}, "lack the store new: client"},
	} {
		t.Run(name, func(t *testing.T) {
			oldFolder, newFolder := t.TempDir(), t.TempDir()
			a, m := openForMove(t, oldFolder, newFolder)
			testkit.Must(t, os.WriteFile(filepath.Join(newFolder, m.ID), []byte("data"), 0o600))
			all := map[string]map[string]config.Store{
				"good":      {"new": {"type": "file", "path": newFolder, "shared": true}},
				"elsewhere": {"new": {"type": "file", "path": t.TempDir(), "shared": true}},
				"distant":   {"new": {"type": "file", "path": newFolder, "shared": true, "zone": "other"}},
			}
			move, err := a.BeginMove(t.Context(), m.ID, "old", "new", nil)
			testkit.Must(t, err)
			for _, id := range c.nodes {
				addNode(t, a, registry.NodeRow{ID: id, Role: id}, all[id])
			}
			if slices.Contains(c.nodes, "distant") { // its own way to the store fails, which says nothing about the copy
				testkit.Must(t, os.Remove(filepath.Join(newFolder, m.ID)))
			}
			_, err = finish(t, a, move)
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
			expectAfterReaper(t, a, m, c.want != "")
		})
	}
}

func TestSilenceOfAllNodesStopsOnlyAMove(t *testing.T) {
	a, _ := openForMove(t, t.TempDir(), t.TempDir())
	addNode(t, a, registry.NodeRow{ID: "earlier", Stores: []string{"new"}}, nil)
	r := replies{silent: []string{"earlier"}}
	if err := a.checkReplies(t.Context(), "new", r, true); err == nil || !strings.Contains(err.Error(), "earlier") {
		t.Errorf("a move: %v", err)
	}
	testkit.Must(t, a.checkReplies(t.Context(), "new", r, false))
	r.answers = map[string]answer{"upgraded": {}}
	testkit.Must(t, a.checkReplies(t.Context(), "new", r, true))
}

func TestNodeAnswersFurtherQuestionsWithoutAttend(t *testing.T) {
	usual := alertTime
	t.Cleanup(func() { alertTime = usual })
	alertTime = time.Hour
	a, _ := openForMove(t, t.TempDir(), t.TempDir())
	ctx := t.Context()
	testkit.Must(t, a.DB.Owners.Join(ctx, a.owner.NodeID))
	var answering sync.WaitGroup
	answering.Go(func() { a.answerCommands(ctx) })
	t.Cleanup(answering.Wait)
	for i := range 3 {
		id, err := a.DB.Questions.Ask(ctx, `{"Store":"new"}`)
		testkit.Must(t, err)
		if i == 0 {
			_ = a.DB.Owners.Attend(ctx) // the result is about deletions
		}
		testkit.WaitUntil(t, "the node answers", func() bool {
			answers, _ := a.DB.Questions.Answers(ctx, id)
			return answers[a.owner.NodeID] != ""
		})
	}
}

func TestSingleNodeAnswersAnnouncedQuestionWithoutAttend(t *testing.T) {
	a, _ := openForMove(t, t.TempDir(), t.TempDir())
	ops := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == opsapi.QuestionsPath {
			a.DB.Questions.NoteQuestion()
		}
	}))
	defer ops.Close()
	c := &a.owner.Config
	c.Cluster.Label, c.DataDir, c.Listen.Ops = "", t.TempDir(), ops.Listener.Addr().String()
	unlock, err := datadir.Lock(c.DataDir)
	testkit.Must(t, err)
	defer func() { testkit.Must(t, unlock()) }()
	var answering sync.WaitGroup
	answering.Go(func() { a.answerCommands(t.Context()) })
	t.Cleanup(answering.Wait)
	r, err := a.ask(t.Context(), question{Store: "new"}, true)
	if err != nil || len(r.answers) != 1 {
		t.Errorf("%+v, %v", r, err)
	}
}
