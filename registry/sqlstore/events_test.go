package sqlstore

import (
	"errors"
	"fmt"
	"testing"
	"time"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/metadef"
	"glimpse/registry/sqlstore/internal/dbtest"
)

var eventTests = testGroup{
	"queues": func(t *testing.T, r testRegistry) {
		at := time.Now().UTC().Truncate(time.Microsecond)
		for i := range 10 {
			testkit.Must(t, r.AddEvents(t.Context(), []registry.Event{{ID: fmt.Sprint(i), Type: "image.update", Priority: "INFO", Subject: "s", Time: at, Payload: []byte(`{"ä": 1}`)}}))
		}
		ids, events := nextEvents(t, r, "one", 3, 1000)
		if fmt.Sprint(ids) != "[0 1 2]" || string(events[0].Payload) != `{"ä": 1}` || !events[0].Time.Equal(at) || events[0].Subject != "s" {
			t.Errorf("got %v, first %+v", ids, events[0])
		}
		testkit.Must(t, r.RemoveEvents(t.Context(), "one", events))
		if ids, _ := nextEvents(t, r, "one", 100, 10); fmt.Sprint(ids) != "[3 4]" {
			t.Errorf("two payloads reach the limit of 10 bytes: got %v", ids)
		}
		if ids, _ := nextEvents(t, r, "two", 1, 1000); fmt.Sprint(ids) != "[0]" {
			t.Errorf("the other target has got %v next", ids)
		}
		if queued, dropped, err := r.TrimEvents(t.Context(), "two", 4); err != nil || queued != 4 || dropped != 6 {
			t.Errorf("%d events stay and %d are dropped, %v; want 4 and 6", queued, dropped, err)
		}
		if ids, _ := nextEvents(t, r, "two", 100, 1000); fmt.Sprint(ids) != "[6 7 8 9]" {
			t.Errorf("after the trim: %v", ids)
		}
		if queued, dropped, err := r.TrimEvents(t.Context(), "two", 4); err != nil || queued != 4 || dropped != 0 {
			t.Errorf("a second trim: %d and %d, %v", queued, dropped, err)
		}
	},
	"claims": func(t *testing.T, r testRegistry) {
		target := uuid.New().String()[:8]
		for i, c := range []struct {
			node string
			hold time.Duration
			want bool
		}{
			{"a", time.Hour, true},
			{"b", time.Hour, false},
			{"a", time.Hour, true},
			{"b", 0, false}, // only the owner can end the claim
			{"a", 0, true},
			{"b", time.Hour, true},
			{"a", time.Hour, false},
		} {
			time.Sleep(time.Millisecond) // a claim of no length has passed then
			if ok, err := r.ClaimTarget(t.Context(), target, c.node, c.hold); err != nil || ok != c.want {
				t.Errorf("claim %d of %s: got %v, %v", i, c.node, ok, err)
			}
		}
	},
}

func nextEvents(t *testing.T, r testRegistry, target string, n, bytes int) (ids []string, events []registry.Event) {
	t.Helper()
	events, err := r.NextEvents(t.Context(), target, n, bytes)
	testkit.Must(t, err)
	for _, e := range events {
		ids = append(ids, e.ID)
	}
	return ids, events
}

// recorder names each change in the type of its event.
type recorder struct{}

func (recorder) ImageChanged(before *image.Image, after image.Image) []registry.Event {
	from := "new"
	if before != nil {
		from = string(before.Status)
	}
	return []registry.Event{{ID: from + ">" + string(after.Status), Payload: []byte("{}")}}
}

func (recorder) UploadBegun(_ image.Image, store string) []registry.Event {
	return []registry.Event{{ID: "into " + store, Payload: []byte("{}")}}
}

func (recorder) TaskChanged(t registry.Task, status registry.TaskStatus) []registry.Event {
	return []registry.Event{{ID: "task " + string(status), Payload: []byte("{}")}}
}

func (recorder) NamespaceChanged(_, _ *metadef.Namespace) []registry.Event { return nil }

func (recorder) MemberChanged(change string, m image.Member) []registry.Event {
	return []registry.Event{{ID: change + " " + m.MemberID + " " + string(m.Status), Payload: []byte("{}")}}
}

func TestEventsAreStoredWithTheirChanges(t *testing.T) {
	db := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t), Events: recorder{}, EventTargets: []string{"t"}})
	m := dbtest.Upload(t, db.Registry, "i", "key")
	failure := errors.New("refused")
	if _, err := db.Images.Update(t.Context(), m.ID, func(m *image.Image) error { m.Status = image.Deactivated; return failure }); !errors.Is(err, failure) {
		t.Fatal(err)
	}
	if _, err := db.Images.AddMember(t.Context(), m.ID, "p", 10); err != nil {
		t.Fatal(err)
	}
	if _, err := db.Images.SetMemberStatus(t.Context(), m.ID, "p", image.MemberAccepted); err != nil {
		t.Fatal(err)
	}
	testkit.Must(t, db.Images.RemoveMember(t.Context(), m.ID, "p"))
	if _, err := db.Images.Update(t.Context(), m.ID, func(m *image.Image) error { m.Status = image.Deleted; return nil }); err != nil {
		t.Fatal(err)
	}
	events, err := db.Events.NextEvents(t.Context(), "t", 100, 1000)
	testkit.Must(t, err)
	var got []string
	for _, e := range events {
		got = append(got, e.ID)
	}
	want := "[new>queued queued>saving into main saving>active create p pending update p accepted delete p accepted active>deleted]"
	if fmt.Sprint(got) != want {
		t.Errorf("got  %v\nwant %s", got, want)
	}
}
