package commands

import (
	"net/http"
	"testing"

	"glimpse/cmd/glimpse/client/swap"
)

func TestSyncBetweenCopyAndDeletionKeepsMovedImage(t *testing.T) {
	p := startRegionPair(t)
	moved, public := p.from.add("ann", `"name": "moved"`), p.from.add("admin2", publicImage+`"name": "public"`)
	p.from.add("admin", `"name": "stays"`)
	p.run("ann", "copy moved", 0)
	p.run("admin2", "copy public", 0)
	p.night("admin", "sync", "")
	p.from.must("ann", "DELETE", "/"+moved, "")
	p.from.must("admin2", "DELETE", "/"+public, "")
	p.run("admin", "sync", 0, "1 deleted", public+" (public): deleted")
	p.to.expect(moved, `"status": "active"`)
}

func TestOwnerSelectsNoCopyOfAnotherProject(t *testing.T) {
	p := startRegionPair(t)
	given := p.from.add("admin", `"name": "a"`)
	p.from.add("admin", `"name": "stays"`)
	p.night("admin", "sync", "--owner admin")
	p.from.must("admin", "DELETE", "/"+given, "")
	p.to.set(given, `"owner": "ann"`)
	p.night("admin", "sync", "--owner admin")
	p.to.expect(given, `"status": "active", "owner": "ann"`)
}

func TestWithdrawnBuildGoesAlthoughLaterBuildFails(t *testing.T) {
	p := startRegionPair(t)
	bad := p.from.add("admin", publicImage+`"name": "a"`)
	p.night("admin", "copy", "")
	p.from.set(bad, `"os_hidden": true, "tags": ["`+swap.WithdrawnTag+`"]`)
	p.from.add("admin", publicImage+`"name": "a"`)
	p.to.refuse("PUT", http.StatusBadRequest)
	p.run("admin", "copy", 1)
	p.to.expectList("name=a")
}

// An earlier version has published the copy with --to-visibility. Then the tag has moved to another build.
func TestMovedTagNarrowsNoCopyWithoutMark(t *testing.T) {
	p := startRegionPair(t)
	old := p.from.add("admin", `"name": "1"`)
	p.to.add("admin", publicImage+`"name": "1", "tags": ["release"], "id": "`+old+`"`)
	p.from.add("admin", `"name": "2", "tags": ["release"]`)
	p.run("admin", "copy --tag release --to-visibility public", 0)
	p.to.expect(old, `"visibility": "public"`)
	p.from.set(old, `"visibility": "private"`)
	p.run("admin", "copy --tag release --to-visibility public", 0)
	p.to.expect(old, `"visibility": "private"`)
}
