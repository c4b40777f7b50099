package sqlstore

import (
	"sync"
	"testing"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

var memberTests = testGroup{
	"a member can accept and reject": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		got, err := r.AddMember(t.Context(), m.ID, "p2", 128)
		testkit.Must(t, err)
		if got.ID == 0 || got.ImageID != m.ID || got.MemberID != "p2" || got.Status != image.MemberPending || got.CanShare || got.CreatedAt.IsZero() || got.UpdatedAt.IsZero() {
			t.Errorf("got %#v", got)
		}
		_, err = r.AddMember(t.Context(), m.ID, "p2", 128)
		checkKind(t, err, image.Conflict)
		for _, status := range []image.MemberStatus{image.MemberAccepted, image.MemberAccepted, image.MemberRejected, image.MemberPending} {
			if got, err = r.SetMemberStatus(t.Context(), m.ID, "p2", status); err != nil || got.Status != status {
				t.Fatal(got, err)
			}
			if got, err = r.Member(t.Context(), m.ID, "p2"); err != nil || got.Status != status {
				t.Fatal(got, err)
			}
		}
		testkit.Must(t, r.RemoveMember(t.Context(), m.ID, "p2"))
		checkKind(t, r.RemoveMember(t.Context(), m.ID, "p2"), image.NotFound)
		_, err = r.Member(t.Context(), m.ID, "p2")
		checkKind(t, err, image.NotFound)
		_, err = r.SetMemberStatus(t.Context(), m.ID, "p2", image.MemberAccepted)
		checkKind(t, err, image.NotFound)
	},
	"members are listed oldest first": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		for _, p := range []string{"z", "a", "m"} {
			_, err := r.AddMember(t.Context(), m.ID, p, -1)
			testkit.Must(t, err)
		}
		testkit.Must(t, r.RemoveMember(t.Context(), m.ID, "a"))
		all, err := r.Members(t.Context(), m.ID)
		testkit.Must(t, err)
		if len(all) != 2 || all[0].MemberID != "z" || all[1].MemberID != "m" {
			t.Errorf("got %v", all)
		}
	},
	"the quota limits the members": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		_, err := r.AddMember(t.Context(), m.ID, "p2", 0)
		checkKind(t, err, image.TooLarge)
		_, err = r.AddMember(t.Context(), m.ID, "p2", 1)
		testkit.Must(t, err)
		_, err = r.AddMember(t.Context(), m.ID, "p3", 1)
		checkKind(t, err, image.TooLarge)
		_, err = r.AddMember(t.Context(), m.ID, "p2", 1)
		checkKind(t, err, image.TooLarge)
		testkit.Must(t, r.RemoveMember(t.Context(), m.ID, "p2"))
		_, err = r.AddMember(t.Context(), m.ID, "p3", 1)
		testkit.Must(t, err)
	},
	"the quota limits concurrent calls": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		var wg sync.WaitGroup
		for range 6 {
			wg.Go(func() {
				_, err := r.AddMember(t.Context(), m.ID, uuid.New().String(), 3)
				if err != nil && image.KindOf(err) != image.TooLarge {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		all, err := r.Members(t.Context(), m.ID)
		testkit.Must(t, err)
		if len(all) != 3 {
			t.Errorf("%d members", len(all))
		}
	},
	"a removed member can be added again": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		for range 4 {
			_, err := r.AddMember(t.Context(), m.ID, "p2", -1)
			testkit.Must(t, err)
			got, err := r.SetMemberStatus(t.Context(), m.ID, "p2", image.MemberAccepted)
			testkit.Must(t, err)
			if got.Status != image.MemberAccepted {
				t.Errorf("status %s", got.Status)
			}
			testkit.Must(t, r.RemoveMember(t.Context(), m.ID, "p2"))
			got, err = r.AddMember(t.Context(), m.ID, "p2", -1)
			testkit.Must(t, err)
			if got.Status != image.MemberPending {
				t.Errorf("the status after adding the member again is %s", got.Status)
			}
			testkit.Must(t, r.RemoveMember(t.Context(), m.ID, "p2"))
		}
	},
	"a missing image has no members": func(t *testing.T, r testRegistry) {
		id := uuid.New().String()
		_, err := r.AddMember(t.Context(), id, "p2", -1)
		checkKind(t, err, image.NotFound)
		checkKind(t, r.RemoveMember(t.Context(), id, "p2"), image.NotFound)
		all, err := r.Members(t.Context(), id)
		if err != nil || len(all) != 0 {
			t.Error(all, err)
		}
	},
	"members are deleted with their image": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		_, err := r.AddMember(t.Context(), m.ID, "p2", -1)
		testkit.Must(t, err)
		deleteImage(t, r, m.ID)
		all, err := r.Members(t.Context(), m.ID)
		if err != nil || len(all) != 0 {
			t.Error(all, err)
		}
		_, err = r.SetMemberStatus(t.Context(), m.ID, "p2", image.MemberAccepted)
		checkKind(t, err, image.NotFound)
	},
	"an unknown status is refused": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		_, err := r.AddMember(t.Context(), m.ID, "p2", -1)
		testkit.Must(t, err)
		_, err = r.SetMemberStatus(t.Context(), m.ID, "p2", "maybe")
		checkKind(t, err, image.Invalid)
	},
	"a change of members increases the version": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		_, err := r.AddMember(t.Context(), m.ID, "p2", -1)
		testkit.Must(t, err)
		testkit.Must(t, r.RemoveMember(t.Context(), m.ID, "p2"))
		if got := dbtest.GetImage(t, r, m.ID).Version; got != m.Version+2 {
			t.Errorf("version %d after %d", got, m.Version)
		}
	},
	"text that the table can't store is refused": func(t *testing.T, r testRegistry) {
		m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
		_, err := r.AddMember(t.Context(), m.ID, "🚀", -1)
		checkKind(t, err, image.Invalid)
	},
}
