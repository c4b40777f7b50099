package importing

import (
	"context"
	"io"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
)

// mirror lets a download begin when the test receives its URL.
type mirror struct {
	*fakeWeb
	asked chan string
}

func (m mirror) OpenExpecting(ctx context.Context, uri string, h image.FileHash) (io.ReadCloser, int64, error) {
	select {
	case m.asked <- uri:
	case <-ctx.Done():
	}
	return m.fakeWeb.OpenExpecting(ctx, uri, h)
}

func (n *testNode) checkWaits(task string) {
	n.site.t.Helper()
	testkit.WaitUntil(n.site.t, "the task says that it waits", func() bool {
		now, err := n.site.reg.Task(n.site.t.Context(), task)
		return err == nil && now.Message == waitingMessage
	})
}

// An import with a password waits on its node, and the others wait in the registry.
func TestDownloadsTakeTurnsAndDelayNoCopy(t *testing.T) {
	for _, logins := range []map[rune]string{{}, {'a': "u:p@", 'b': "u:p@"}, {'c': "u:p@"}} {
		s := newSite(t)
		s.web.data = data
		web := mirror{s.web, make(chan string)}
		s.configure = func(c *Config) { c.MaxParallel, c.Fetcher = 1, web }
		n := s.start("n1")
		for i, project := range "aaabbc" {
			uri, caller := "http://"+logins[project]+"mirror/"+string(project), Caller{ProjectID: string(project)}
			if task := n.start(Request{Image: n.queue(), Method: WebDownload, URI: uri, Caller: caller}); i > 0 {
				n.checkWaits(task.ID)
			}
		}
		s.checkStatus(registry.TaskSuccess, n.copyTo(n.active(), "second"))
		order := ""
		for waiting := 5; waiting >= 0; waiting-- {
			testkit.WaitUntil(t, "the node counts its queue", func() bool { return n.Waiting() == waiting })
			_, project, _ := strings.Cut(<-web.asked, "mirror/")
			order += project
		}
		if order != "abcaba" && order != "acbaba" {
			t.Errorf("passwords %v: the order is %s", logins, order)
		}
	}
}

func TestCopiesTakeTurns(t *testing.T) {
	s := newSite(t)
	s.configure = func(c *Config) { c.MaxParallel = 1 }
	n := s.start("n1")
	s.stores["second"].held.Store(true)
	n.copySlots.Take("p")
	backlog := n.copyTo(n.active(), "second")
	n.checkWaits(backlog)
	q := Caller{ProjectID: "q"}
	other := n.start(Request{Image: n.active(), Method: CopyImage, Stores: []string{"third"}, Caller: q})
	testkit.WaitUntil(t, "both copies wait", func() bool { return n.Waiting() == 2 })
	n.copySlots.Release("p")
	s.checkStatus(registry.TaskSuccess, other.ID)
	s.stores["second"].held.Store(false)
	s.checkStatus(registry.TaskSuccess, backlog)
}

func TestSlowWebServerDelaysNoOtherProject(t *testing.T) {
	s := &Service{copySlots: pause.NewSlots(2, 1)}
	s.cfg.MaxParallel, s.cfg.MaxParallelStores = 2, 1
	for _, c := range []struct {
		image          string // begins with the project
		readsWeb, want bool
	}{
		{"a1", true, true},
		{"a2", true, false},
		{"b1", true, true},
		{"b2", true, false},
		{"c1", true, true},
		{"d1", true, false},
		{"a3", false, true}, // all web servers together have only one share of the slots
	} {
		job := registry.CopyJob{ImageID: c.image, Project: c.image[:1], State: registry.CopyRequested}
		if job.ReadsWeb = c.readsWeb; s.admit(job) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
