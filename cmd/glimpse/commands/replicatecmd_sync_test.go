package commands

import (
	"encoding/json/v2"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/swap"
)

func TestOnlySyncRemovesPropertiesAndTags(t *testing.T) {
	p := startRegionPair(t)
	id := p.from.add("ann", `"name": "a", "hw_firmware_type": "uefi", "tags": ["old", "kept"]`)
	p.night("ann", "copy", "")
	p.from.set(id, `"hw_firmware_type": null, "tags": ["kept"]`)
	p.to.set(id, `"billing_code": "7"`)
	p.run("ann", "copy", 0, "1 unchanged")
	p.run("ann", "compare", 7, "only in the copy: billing_code, hw_firmware_type, tag old")
	p.night("ann", "sync", "--local-property billing_*")
	p.to.expect(id, `"hw_firmware_type": null, "billing_code": "7"`)
	if tags := swap.Tags(p.to.show(id)); slices.Contains(tags, "old") || !slices.Contains(tags, "kept") {
		t.Errorf("the tags are %q", tags)
	}
}

func TestOnlySyncDeletesCopies(t *testing.T) {
	p := startRegionPair(t)
	old := p.from.add("admin", publicImage+`"name": "e", "protected": true`)
	guarded, renewed := p.from.add("admin", `"name": "guarded"`), p.from.add("admin", `"name": "new-id"`)
	p.to.must("admin", "DELETE", "/"+p.to.addRecord("admin", `"id": "`+renewed+`"`), "")
	p.run("admin", "copy --new-ids", 0)
	p.to.set(guarded, `"protected": true`)
	p.from.set(old, `"protected": false`)
	for _, id := range []string{old, guarded, renewed} {
		p.from.must("admin", "DELETE", "/"+id, "")
	}
	next := p.from.add("admin", publicImage+`"name": "e"`)
	p.to.refuse("PUT", http.StatusBadRequest)
	p.run("admin", "sync e", 1, "its successor has no complete copy")
	p.to.expectList("name=e", old)
	p.to.setIntercept(nil)
	p.run("admin", "copy", 0)
	p.run("admin", "compare e", 7, old, "original deleted")
	p.run("admin", "sync e --dry-run", 0, old)
	p.to.expect(old, `"visibility": "public", "os_hidden": false`)
	p.night("admin", "sync", "e")
	p.to.expectList("name=e", next)
	p.run("admin", "sync "+renewed, 0, "1 deleted")
	p.run("admin", "sync guarded", 1, "can't delete the copy")
	if p.to.show(old) != nil || p.to.show(guarded) == nil {
		t.Errorf("%v, %v", p.to.show(old), p.to.show(guarded))
	}
}

func TestSyncDeletesOnlyItsOwnCopies(t *testing.T) {
	p := startRegionPair(t)
	p.from.add("admin", `"name": "stays"`)
	gone := p.from.add("admin", publicImage+`"name": "gone"`)
	unselected, given := p.from.add("admin", `"name": "unselected"`), p.from.add("admin", publicImage+`"name": "given"`)
	elsewhere := p.from.add("admin", publicImage+`"name": "elsewhere"`)
	p.run("admin", "copy gone unselected", 0)
	p.run("admin", "copy given --to-project bob", 0)
	assigned := p.from.add("admin", publicImage+`"name": "assigned"`)
	p.run("admin", "copy assigned --to-project admin", 0) // the owner is the same, but the job is another one
	t.Setenv("OS_TOKEN", "admin")
	p.run("admin", "copy elsewhere --from "+p.from.url, 0) // another address is another source
	tags, err := json.Marshal(swap.Tags(p.to.show(gone)))
	testkit.Must(t, err)
	cloned, own := p.to.add("admin", publicImage+`"tags": `+string(tags)), p.to.add("admin", publicImage+`"name": "gone"`)
	for _, id := range []string{gone, unselected, given, assigned, elsewhere} {
		p.from.must("admin", "DELETE", "/"+id, "")
	}
	p.run("admin", "sync --visibility public", 0, gone+" (gone): deleted", " 1 deleted")
	for _, id := range []string{unselected, given, assigned, elsewhere, cloned, own} {
		p.to.expect(id, `"status": "active", "os_hidden": false`)
	}
}

// A customer moves an image to the second region, and deletes the original.
func TestSyncLeavesCopiesOfOtherLogins(t *testing.T) {
	p := startRegionPair(t)
	id := p.from.add("ann", `"name": "moved"`)
	p.from.add("admin", `"name": "stays"`)
	p.run("ann", "copy moved", 0)
	p.from.must("ann", "DELETE", "/"+id, "")
	p.run("admin", "sync", 0, "0 deleted")
	p.run("admin", "compare", 7, "another project has made the copy")
	p.to.expect(id, `"visibility": "shared", "os_hidden": false`)
}

func TestSyncDeletesOnlyWhatTheLoginWouldSee(t *testing.T) {
	// The policy opens the tasks to all users, and does not accept the role of admin2.
	rules := testkit.TempFile(t, []byte("tasks_api_access: not project_id:admin2\ncontext_is_admin: project_id:admin"))
	p := startRegionPair(t, "auth.policy_file="+rules)
	p.from.add("admin", publicImage+`"name": "stays"`)
	for _, user := range []string{"ann", "admin2"} {
		flags := " image-" + user + " --to-visibility community --to-project " + user
		own := p.from.add(user, `"name": "image-`+user+`"`)
		vendors := p.from.add("admin", publicImage+`"name": "image-`+user+`"`)
		p.night(user, "sync", flags)
		p.from.must(user, "DELETE", "/"+own, "")
		p.from.set(vendors, `"visibility": "private"`)
		p.run(user, "sync"+flags, 0, own+" (image-"+user+"): deleted", "withdrawn", "may still exist")
		p.to.expect(vendors, `"visibility": "private", "os_hidden": true`)
		p.run(user, "compare"+flags, 7, "original deleted or not visible")
		p.from.set(vendors, `"visibility": "public"`)
		p.night(user, "sync", flags)
		p.to.expect(vendors, `"visibility": "community", "os_hidden": false`)
	}
}

func TestSyncDeletesNothingWithoutProof(t *testing.T) {
	p := startRegionPair(t)
	id, other := p.from.add("admin", publicImage+`"name": "a"`), p.from.add("admin", publicImage+`"name": "b"`)
	p.night("admin", "sync", "")
	// fault hides the image a from the lists, and answers the requests for single images.
	fault := func(list string, status func(path string) int) {
		p.from.setIntercept(func(w http.ResponseWriter, q *http.Request) bool {
			if q.URL.Path == "/v2/images" {
				fmt.Fprintf(w, `{"images": [%s]}`, list)
				return true
			}
			if code := status(q.URL.Path); code != 0 && strings.HasPrefix(q.URL.Path, "/v2/images/") {
				w.WriteHeader(code)
				return true
			}
			return false
		})
	}
	onlyOther := p.from.must("admin", "GET", "/"+other, "")
	p.from.refuse("/v2/images", http.StatusNotFound)
	p.run("admin", "sync", 3)
	fault("", func(string) int { return 0 })
	p.run("admin", "sync", 0, "2 unchanged")
	fault("", func(string) int { return http.StatusNotFound })
	p.run("admin", "sync", 1, "the source shows no image at all")
	fault(onlyOther, func(string) int { return http.StatusNotFound })
	p.run("admin", "sync", 1, "the source shows no image at all")
	for code, status := range map[int]int{1: http.StatusBadRequest, 3: http.StatusNoContent, 4: http.StatusUnauthorized} {
		fault(onlyOther, func(path string) int { return map[bool]int{true: status}[strings.HasSuffix(path, id)] })
		p.run("admin", "sync", code)
	}
	var asked atomic.Int64 // the original returns after the comparison
	fault(onlyOther, func(path string) int {
		return map[bool]int{true: http.StatusNotFound}[strings.HasSuffix(path, id) && asked.Add(1) == 1]
	})
	p.run("admin", "sync", 1, "has changed during this run")
	p.to.expect(id, `"visibility": "public", "os_hidden": false`)
}

func TestSyncInBothDirectionsKeepsOriginals(t *testing.T) {
	p := startRegionPair(t)
	p.from.add("admin", `"name": "stays"`)
	id, earlier := p.from.add("admin", `"name": "a"`), p.from.add("admin", `"name": "b"`)
	p.run("admin", "sync a stays", 0)
	p.from.awaitLaterSecond(earlier)
	p.to.add("admin", `"name": "b", "id": "`+earlier+`"`) // a copy without a mark
	const back = "sync --from to-admin --to from-admin"
	p.run("admin", back, 0, "3 unchanged")
	p.to.must("admin", "DELETE", "/"+id, "")
	p.to.must("admin", "DELETE", "/"+earlier, "")
	p.run("admin", back, 0, "0 deleted")
}

func TestSelectionThatMatchesNothingIsAnError(t *testing.T) {
	p := startRegionPair(t)
	p.run("admin", "compare", 0)
	p.from.add("admin", `"name": "a"`)
	p.to.add("admin", `"name": "own"`)
	p.night("admin", "copy", "")
	for _, verb := range []string{"compare", "copy", "sync"} {
		for _, selection := range []string{"--tag misspelt", "--owner nobody", "--visibility public", "a b", "own"} {
			p.run("admin", verb+" "+selection, 3)
		}
		p.run("admin", verb+" --owner=", 2)
	}
}

func TestCopyAndSyncPrintJSON(t *testing.T) {
	p := startRegionPair(t, "to:api.image_size_cap=10")
	same, changed := p.from.add("ann", `"name": "a"`), p.from.add("ann", `"name": "b"`)
	gone := p.from.add("ann", `"name": "c"`)
	p.run("ann", "copy", 0)
	p.from.set(changed, `"min_ram": 1`)
	p.from.must("ann", "DELETE", "/"+gone, "")
	added, large := p.from.add("ann", `"name": "d"`), p.from.addData("ann", `"name": "e"`, "more than the cap")
	out := p.from.check(strings.Fields("replicate sync --json --from from-ann --to to-ann"), 1)
	var got []string
	for _, row := range decode[[]differenceRow](t, out) {
		got = append(got, fmt.Sprint(row.ID, row.CopyID == row.ID, row.Result, row.Error != ""))
	}
	row := func(id, result string) string { return fmt.Sprint(id, true, result, result == "failed") }
	want := []string{
		row(same, "unchanged"), row(changed, "changed"), row(gone, "deleted"), row(added, "copied"), row(large, "failed"),
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %s", out)
	}
	p.run("ann", "copy --json a", 0, `"result": "unchanged"`)
}
