package commands

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/swap"
)

const publicImage = `"visibility": "public", `

func TestCopyCarriesWithdrawals(t *testing.T) {
	p := startRegionPair(t)
	for i, c := range []struct{ user, flags, change, want string }{
		{"admin", "--visibility public", `"visibility": "private"`, `"visibility": "private"`},
		{"admin", "--visibility public", `"os_hidden": true`, `"os_hidden": true`},
		{"admin", "--tag t", `"tags": [], "visibility": "shared"`, `"visibility": "shared"`},
		{"admin", "", `"name": "renamed", "os_hidden": true`, `"name": "renamed", "os_hidden": true`},
		{"admin", "--owner admin", `"owner": "bob", "visibility": "private"`, `"owner": "bob", "visibility": "private"`},
		{"admin", "--to-visibility community", `"visibility": "private"`, `"visibility": "private"`},
		{"admin", "--visibility public --to-visibility community", `"visibility": "private"`, `"visibility": "private"`},
		// This login loses sight of the original.
		{"ann", "--to-project ann --to-visibility community", `"visibility": "private"`, `"visibility": "private"`},
	} {
		name := fmt.Sprint("image", i)
		id := p.from.add("admin", publicImage+`"tags": ["t"], "name": "`+name+`"`)
		p.night(c.user, "copy", name+" "+c.flags)
		p.from.set(id, c.change)
		p.run(c.user, "compare "+name+" "+c.flags, 7, id)
		p.run(c.user, "copy "+name+" "+c.flags, 0)
		p.to.expect(id, c.want)
	}
}

func TestCopyWithdrawsCopyOfEarlierVersion(t *testing.T) {
	p := startRegionPair(t)
	id := p.from.add("admin", `"visibility": "private", "name": "a"`)
	p.to.add("admin", publicImage+`"name": "a", "id": "`+id+`"`)
	own := p.to.add("admin", publicImage+`"name": "own"`)
	p.from.add("admin", publicImage+`"name": "b"`)
	p.night("admin", "copy", "--visibility public")
	p.to.expect(id, `"visibility": "private"`)
	p.from.must("admin", "DELETE", "/"+id, "")
	p.run("admin", "sync --visibility public", 0, id+" (a): deleted")
	p.to.expect(own, `"visibility": "public"`)
}

func TestCopyWidensNothingOutsideOfSelection(t *testing.T) {
	p := startRegionPair(t)
	id := p.from.add("admin", `"tags": ["t"], "os_hidden": true`)
	p.night("admin", "copy", "--tag t")
	p.from.set(id, `"tags": [], "os_hidden": false`)
	p.from.share(id, "bob")
	p.run("admin", "copy --tag t", 0)
	p.to.expectMembers(id)
	p.from.set(id, `"visibility": "public"`)
	p.run("admin", "copy --tag t", 0)
	p.to.expect(id, `"visibility": "shared", "os_hidden": true`)
}

func TestWithdrawalsWaitForNoData(t *testing.T) {
	p := startRegionPair(t)
	old := p.from.add("admin", publicImage+`"name": "z"`)
	p.night("admin", "copy", "")
	p.from.add("admin", publicImage+`"name": "z"`)
	p.from.set(old, `"visibility": "private", "os_hidden": true`)
	p.to.takeRequests()
	p.run("admin", "copy", 0)
	if list := p.to.takeRequests(); slices.Index(list, "PATCH /v2/images/"+old) > slices.Index(list, "POST /v2/images") {
		t.Errorf("%q", list)
	}
}

func TestCopyPublishesNothingThatWasWithdrawnDuringTheRun(t *testing.T) {
	p := startRegionPair(t)
	for flags, change := range map[string]string{"": `"visibility": "private"`, " --tag t": `"tags": []`} {
		id := p.from.add("admin", publicImage+`"tags": ["t"]`)
		p.to.setIntercept(func(_ http.ResponseWriter, q *http.Request) bool {
			if q.Method == http.MethodPut {
				p.from.set(id, change)
			}
			return false
		})
		p.run("admin", "copy "+id+flags, 0)
		p.to.expect(id, `"visibility": "private", "status": "active"`)
	}
}

func TestCopyRemovesOnlyMembersThatItHasAdded(t *testing.T) {
	for _, user := range []string{"admin", "ann"} {
		p := startRegionPair(t)
		id, earlier := p.from.add("ann", `"name": "a"`), p.from.add("ann", `"name": "b"`)
		p.to.add("ann", `"name": "b", "id": "`+earlier+`"`)
		p.to.share(earlier, "bob")
		p.from.share(earlier, "bob")
		many := []string{"bob"} // more than one tag holds
		for i := range 30 {
			many = append(many, fmt.Sprint("customer", i))
		}
		p.from.share(id, many...)
		p.night(user, "copy", "")
		if tags := fmt.Sprint(p.to.show(id)["tags"]); strings.Contains(tags, "customer") {
			t.Errorf("each member reads the others in %s", tags)
		}
		p.to.share(id, "local")
		p.from.share(id, "local")
		p.night(user, "copy", "")
		for _, project := range append(many, "local") {
			p.from.must("ann", "DELETE", "/"+id+"/members/"+project, "")
		}
		p.from.must("ann", "DELETE", "/"+earlier+"/members/bob", "")
		p.run(user, "sync", 0, "changed members")
		p.to.expectMembers(id, "local")
		p.to.expectMembers(earlier)
		p.run(user, "compare", 7, "only in the copy: member local")

		// The run has forgotten the member that it has removed.
		p.to.share(id, "bob")
		p.run(user, "copy", 0)
		p.to.expectMembers(id, "bob", "local")
	}
}

func TestMemberStaysRemovedWhenImageIsSharedAgain(t *testing.T) {
	p := startRegionPair(t)
	id := p.from.add("ann", `"name": "a"`)
	p.from.share(id, "bob", "carl")
	p.night("ann", "copy", "")
	p.from.must("ann", "DELETE", "/"+id+"/members/bob", "")
	p.from.set(id, `"visibility": "private"`)
	p.night("ann", "copy", "")
	p.from.set(id, `"visibility": "shared"`)
	p.night("ann", "copy", "")
	p.to.expectMembers(id, "carl")
}

func TestMemberOfSourceRemovesNoMembers(t *testing.T) {
	p := startRegionPair(t)
	id := p.from.add("ann", `"name": "a"`)
	p.from.share(id, "bob", "carl")
	p.night("admin", "copy", id)
	p.run("admin", "copy --from from-bob "+id, 0, "no member is removed")
	p.from.refuse("/members", http.StatusForbidden)
	p.run("admin", "copy "+id, 0, "no member is removed")
	p.run("admin", "compare "+id, 7)
	p.to.expectMembers(id, "bob", "carl")
}

func TestMemberThatAcceptsInSourceFindsTheCopy(t *testing.T) {
	p := startRegionPair(t)
	id := p.from.add("ann", `"name": "a"`)
	p.from.share(id, "bob")
	p.night("admin", "copy", "")
	p.from.must("bob", "PUT", "/"+id+"/members/bob", `{"status": "accepted"}`)
	p.night("admin", "copy", "")
	p.to.expectList("name=a", id)
	p.to.must("bob", "PUT", "/"+id+"/members/bob", `{"status": "rejected"}`)
	p.night("admin", "copy", "")
	p.to.expectList("name=a")

	next := p.from.add("ann", `"name": "b"`)
	p.from.share(next, "bob")
	p.from.must("bob", "PUT", "/"+next+"/members/bob", `{"status": "accepted"}`)
	p.run("ann", "copy b", 0, "the member bob must accept")
	p.run("ann", "compare b", 0)
}

func TestTakenRecordKeepsNothingOfFormerOwner(t *testing.T) {
	p := startRegionPair(t)
	for _, add := range []func(user, attributes string) string{p.to.add, p.to.addRecord} {
		id := p.from.add("admin", `"visibility": "shared"`)
		add("ann", `"id": "`+id+`", "name": "mine", "note": "x", "billing": "x", "tags": ["mine"], "min_ram": 7`)
		p.to.share(id, "bob")
		p.to.set(id, `"visibility": "private"`)
		p.to.refuse("DELETE", http.StatusBadRequest) // the next run must continue
		p.run("admin", "copy --local-property billing "+id, 1)
		p.to.setIntercept(nil)
		p.night("admin", "copy", "--local-property billing "+id)
		p.to.expect(id, `"owner": "admin", "name": null, "note": null, "billing": null, "min_ram": 0, "os_hidden": false`)
		p.to.expectMembers(id)
		if tags := swap.Tags(p.to.show(id)); slices.Contains(tags, "mine") {
			t.Errorf("the tags are %q", tags)
		}
	}
}

func TestTakeoverReadsTheData(t *testing.T) {
	p := startRegionPair(t)
	id := p.from.add("admin", publicImage+`"name": "a"`)
	p.to.add("ann", `"id": "`+id+`"`)
	p.to.setIntercept(func(w http.ResponseWriter, q *http.Request) bool { // as a Glance with a location of the user
		if strings.HasSuffix(q.URL.Path, "/manifest") {
			w.WriteHeader(http.StatusMultipleChoices)
		} else if strings.HasSuffix(q.URL.Path, "/file") {
			_, err := w.Write([]byte("evil"))
			testkit.Must(t, err)
		} else {
			return false
		}
		return true
	})
	p.run("admin", "copy", 1, "has other data")
	p.to.expect(id, `"owner": "ann", "visibility": "shared"`)
}
