package commands

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/push"
	"glimpse/cmd/glimpse/client/swap"
)

// offer returns the arguments with which the service downloads a build. The image then has no tag of its file.
func offer(t *testing.T, number int) string {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(build(number))
	}))
	t.Cleanup(web.Close)
	return fmt.Sprintf("--from %s/disk --disk-format raw --checksum %x", web.URL, sha256.Sum256(build(number)))
}

func isShowing(r *http.Request) bool {
	if r.Method != http.MethodPatch {
		return false
	}
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	return bytes.Contains(body, []byte(`"/os_hidden","value":false`))
}

func TestWithdrawnBuildStaysWithdrawn(t *testing.T) {
	t.Parallel()
	r := startRegion(t)
	admin := r.login(t, "admin", nil)
	good, bad := admin.night(1, "", push.New).ID, admin.night(offer(t, 2), "", push.New).ID
	admin.rollBack(bad, good)
	file := testkit.TempFile(t, build(2))
	unchecked := strings.Join(strings.Fields(offer(t, 2))[:4], " ")
	for _, source := range []any{2, file, offer(t, 2), unchecked} {
		if report := admin.night(source, "", push.Withdrawn, "has hidden"); report.ID != bad || report.Current != good {
			t.Errorf("%v: %+v", source, report)
		}
	}
	if out := admin.user("push -q --hide-others --name "+admin.name+" "+file, 0); out != good+"\n" {
		t.Errorf("a script would boot %s", out)
	}
	if n := len(admin.builds()); n != 2 {
		t.Errorf("%d builds", n)
	}

	third := admin.night(3, "", push.New).ID
	admin.night(2, "", push.Withdrawn) // although a newer build is visible
	admin.expectToFind(third)
	again := admin.night(1, "", push.New).ID // that build was only replaced

	testkit.Must(t, admin.session.DeactivateImage(t.Context(), again))
	admin.check(admin.job(1, ""), 1, `"withdrawn"`, "has deactivated", "selects no active image")
	admin.set(bad, "os_hidden", false) // a person releases the build
	admin.night(2, "", push.Unchanged)
	admin.expectToFind(bad)
	if tags := swap.Tags(admin.record(bad)); slices.ContainsFunc(tags, swap.IsMark) {
		t.Errorf("the released build has the tags %v", tags)
	}
}

func TestHidingTheOnlyVisibleBuildWithdrawsOnlyThisOne(t *testing.T) {
	t.Parallel()
	admin := startRegion(t).login(t, "admin", nil)
	admin.night(1, "--visibility public", push.New)
	admin.set(admin.night(2, "", push.New).ID, "os_hidden", true)
	for range 2 {
		admin.check(admin.job(2, ""), 1, "selects no active image")
	}
	if m := admin.record(admin.night(1, "", push.New, "all other projects don't get").ID); m["visibility"] != "shared" {
		t.Errorf("the successor of a hidden build is %s", m["visibility"])
	}
}

func TestBuildIsHiddenUntilItIsChecked(t *testing.T) {
	t.Parallel()
	r := startRegion(t)
	admin, alice := r.login(t, "admin", nil), r.login(t, "alice", nil)
	old := admin.night(1, "--visibility public -p protected=true", push.New).ID
	isShown := false
	watched := r.login(t, "admin", func(q *http.Request, forward func()) {
		if isShown = isShown || isShowing(q); !isShown {
			defer alice.expectToFind(old)
		}
		forward()
	})
	watched.check(watched.job(testkit.TempFile(t, nil), "--disk-format raw"), 5)
	report := watched.night(2, "--tag a -p protected=true", push.New)
	alice.expectToFind(report.ID)
	if tags := swap.Tags(admin.record(report.ID)); len(tags) != 2 || !slices.Equal(report.Hidden, []string{old}) {
		t.Errorf("tags %v, %+v", tags, report)
	}
}

func TestLaterPushWinsWithinOneSecond(t *testing.T) {
	t.Parallel()
	admin := startRegion(t).login(t, "admin", nil)
	for i, first := range "fa50" { // each id would lose a tie
		id := string(first) + testkit.ID(t)[1:]
		admin.night(i, "--id "+id, push.New)
		admin.expectToFind(id)
	}
	for i := range 10 {
		admin.expectToFind(admin.night(10+i, "", push.New).ID)
	}
}

func TestLeftoverIsShownOnlyAfterItsChecks(t *testing.T) {
	t.Parallel()
	r := startRegion(t)
	admin, alice, bob := r.login(t, "admin", nil), r.login(t, "alice", nil), r.login(t, "bob", nil)
	kill := func(source any) string {
		killed := r.login(t, "admin", killAt(isShowing))
		killed.check(killed.job(source, ""), 1, "run the command again")
		return admin.builds().Newest().Text("id")
	}
	first := admin.night(1, "--member "+r.projects["alice"]+" --member "+r.projects["bob"], push.New).ID
	leftover := kill(2)
	testkit.Must(t, admin.session.RemoveMember(t.Context(), first, r.projects["bob"]))
	admin.night(1, "", push.Unchanged)
	alice.expectToFind(first)
	if id := admin.night(2, "", push.New).ID; id != leftover {
		t.Errorf("the job has sent the file again, to %s", id)
	}
	alice.expectToFind(leftover)
	bob.expectToFind()

	leftover = kill(offer(t, 3))
	if id := admin.night(offer(t, 3), "", push.New).ID; id != leftover {
		t.Errorf("the service has downloaded the file again, to %s", id)
	}

	leftover = kill(testkit.TempFile(t, build(4)))
	if id := admin.night(testkit.TempFile(t, build(5)), "", push.New).ID; id == leftover {
		t.Error("the job has shown the leftover of another file")
	}
}

func TestInterruptedJobKeepsBuildThatAnotherHasShown(t *testing.T) {
	t.Parallel()
	r := startRegion(t)
	admin := r.login(t, "admin", nil)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var shown string
	first := r.login(t, "admin", after("PUT", "/file", func() {
		shown = admin.night(testkit.TempFile(t, build(1)), "", push.New).ID
		interrupt()
	}))
	_, err := push.Request{
		Session: first.session, Nodes: []imageapi.Node{{URL: first.url}}, StallTimeout: testkit.WaitLimit,
		Attributes: map[string]any{"name": admin.name, "container_format": "bare"}, Replaces: true,
		File: bytes.NewReader(build(1)), Size: int64(len(build(1))),
		Progress: func(int64) {}, BeginStep: func(string, int64) {},
	}.Do(ctx)
	if err == nil {
		t.Error("the interrupt had no effect")
	}
	admin.expectToFind(shown)
}

func TestBuildTakesAccessAtTheTimeOfTheSwap(t *testing.T) {
	t.Parallel()
	r := startRegion(t)
	admin, alice := r.login(t, "admin", nil), r.login(t, "alice", nil)
	old := admin.night(1, "--visibility public", push.New).ID
	slow := r.login(t, "admin", after("PUT", "/file", func() { admin.set(old, "visibility", "private") }))
	admin.expectToFind(slow.night(2, "", push.New).ID)
	alice.expectToFind()
}

func TestSuccessorNamesWhoLosesTheImage(t *testing.T) {
	t.Parallel()
	r := startRegion(t)
	alice, bob := r.login(t, "alice", nil), r.login(t, "bob", nil)
	accept := func(id string) {
		member := imageapi.Member{Project: r.projects["bob"], Status: "accepted"}
		testkit.Must(t, bob.session.SetMemberStatus(t.Context(), id, member))
		bob.expectToFind(id)
	}
	accept(alice.night(1, "--member "+r.projects["bob"], push.New, "image set --accept").ID)
	accept(alice.night(2, "", push.New, "image set --accept", r.projects["bob"]).ID)
	last := alice.night(3, "--visibility private", push.New, "the members "+r.projects["bob"]+" lose").ID
	alice.check(alice.job(4, "--member "+r.projects["bob"]), 2, "would be private")

	r.login(t, "admin", nil).set(last, "visibility", "public")
	alice.check(alice.job(4, ""), 4, "must be public")
	bob.expectToFind(last)
	alice.night(4, "--visibility shared", push.New, "all other projects lose")
}

func TestUnchangedFileNeverWidensAccess(t *testing.T) {
	t.Parallel()
	r := startRegion(t)
	admin := r.login(t, "admin", nil)
	id := admin.night(1, "-p bus=ide --tag a --member "+r.projects["alice"], push.New).ID
	const flags = "-p bus=scsi --tag b --min-disk 2000000 "
	for more, want := range map[string]string{
		"--visibility public": "is shared and not public", "--visibility community": "not community",
		"--member " + r.projects["bob"]: "lacks the members " + r.projects["bob"],
	} {
		admin.check(admin.job(1, flags+more), 1, want)
	}
	report := admin.night(1, flags+"--member "+r.projects["alice"], push.Changed)
	m := admin.record(id)
	if fmt.Sprint(report.Changed) != "[bus min_disk tags]" || m["bus"] != "scsi" || m["min_disk"] != 2e6 ||
		len(swap.Tags(m)) != 3 {
		t.Errorf("%+v, %v", report, m)
	}
	admin.night(1, flags, push.Unchanged)
	admin.night(1, "--visibility private", push.Changed, r.projects["alice"]+" lose")
	admin.check(admin.job(1, "--visibility shared"), 1, "is private")

	plain := "push -q --json --if-changed --name " + admin.name + " " + testkit.TempFile(t, build(1))
	admin.user(plain+" -p os_hidden=true", 0, `"unchanged"`, "stays visible")
	admin.set(id, "os_hidden", true)
	admin.user(plain+" -p os_hidden=true", 0, `"unchanged"`)
	admin.user(plain, 0, `"withdrawn"`, id)
	admin.expectToFind()
}

func TestDryRunOfPushChangesNothing(t *testing.T) {
	t.Parallel()
	r := startRegion(t)
	admin := r.login(t, "admin", nil)
	old := admin.night(1, "--visibility public", push.New).ID
	dry := r.login(t, "admin", func(q *http.Request, forward func()) {
		if q.Method != http.MethodGet {
			t.Errorf("%s %s", q.Method, q.URL)
		}
		forward()
	})
	flags := "--dry-run -p owner=" + r.projects["admin"]
	dry.night(1, flags, push.Unchanged, old)
	dry.night(1, flags+" --tag a", push.Changed, "tags")
	for _, source := range []any{2, offer(t, 2)} {
		report := dry.night(source, flags+" --visibility private", push.New, "all other projects lose")
		if report.ID != "" || !slices.Equal(report.Hidden, []string{old}) {
			t.Errorf("%+v", report)
		}
	}
	dry.check(dry.job(2, flags+" --checksum "+strings.Repeat("0", 64)), 5)
	if out := dry.user("push -q --dry-run cli.go", 0); out != "" {
		t.Error(out)
	}
}

func TestSwapNeedsNoRoomForTags(t *testing.T) {
	t.Parallel()
	admin := startNodeRegion(t, "api.image_tag_quota=1").login(t, "admin", nil)
	good, bad := admin.night(1, "", push.New).ID, admin.night(2, "", push.New).ID
	admin.rollBack(bad, good)
	admin.night(2, "", push.Withdrawn, "deactivate each withdrawn image")
	admin.expectToFind(admin.night(3, "", push.New).ID)
}
