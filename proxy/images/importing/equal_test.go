package importing

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

func TestEqualRequestsShareATask(t *testing.T) {
	s := newZonedSite(t)
	nodes := []*testNode{s.start("main"), s.start("third")}
	m := nodes[0].active()
	request := Request{Image: m, Method: CopyImage, Stores: []string{"second"}, MustSucceed: true, IgnoresTask: true}
	checkTasks := func(after string, want int) {
		t.Helper()
		tasks, err := s.reg.Tasks(t.Context(), registry.TaskQuery{ImageID: m.ID, Limit: 99})
		if testkit.Must(t, err); len(tasks) != want {
			t.Fatalf("%d tasks after %s, want %d", len(tasks), after, want)
		}
	}
	var requests sync.WaitGroup
	for i := range 12 {
		requests.Go(func() {
			if _, err := nodes[i%2].Import(t.Context(), request); err != nil {
				t.Error(err)
			}
		})
	}
	requests.Wait()
	checkTasks("equal requests", 1)
	request.MustSucceed = false
	nodes[0].start(request)
	checkTasks("another condition", 2)

	s.stores["third"].broken.Store(true)
	request.Stores = []string{"second", "third"}
	nodes[0].start(request)
	testkit.WaitUntil(t, "a store fails", func() bool { return s.get(m.ID).Properties[failedProperty] == "third" })
	s.stores["third"].broken.Store(false)
	nodes[0].start(request)
	checkTasks("a second try", 4)

	s.start("second")
	s.checkTasksEnd(m.ID)
	checkImported(t, s.get(m.ID), image.Active, "main", "second", "third")
}

func TestWaitingRequestsShareOnlyALaterAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := equalRequests{lines: map[string]*requestLine{}}
		answers, later := make(chan error), errors.New("later")
		var requests sync.WaitGroup
		send := func(ctx context.Context, want error) {
			requests.Go(func() {
				if err := e.run(ctx, Request{}, func() error { return <-answers }); !errors.Is(err, want) {
					t.Errorf("got %v, want %v", err, want)
				}
			})
			synctest.Wait()
		}
		leaving, leave := context.WithCancel(t.Context())
		send(t.Context(), nil)
		send(leaving, context.Canceled)
		for range 3 {
			send(t.Context(), later)
		}
		answers <- nil
		synctest.Wait()
		leave()
		answers <- context.Canceled
		answers <- later
		if requests.Wait(); len(e.lines) > 0 {
			t.Errorf("left: %v", e.lines)
		}
	})
}
