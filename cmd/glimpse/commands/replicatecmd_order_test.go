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

func TestOldBuildStaysUntilSuccessorIsComplete(t *testing.T) {
	for name, c := range map[string]struct{ old, next, retires, query string }{
		"hidden":              {`"name": "a"`, `"name": "a"`, `"os_hidden": true`, "name=a"},
		"renamed":             {`"name": "a"`, `"name": "a"`, `"name": "a (old)"`, "name=a"},
		"hidden with its tag": {`"name": "1", "tags": ["t"]`, `"name": "2", "tags": ["t"]`, `"os_hidden": true`, "tag=t"},
		"without its tag":     {`"name": "1", "tags": ["t"]`, `"name": "2", "tags": ["t"]`, `"tags": []`, "tag=t"},
	} {
		t.Run(name, func(t *testing.T) {
			p := startRegionPair(t)
			old := p.from.add("admin", publicImage+c.old)
			p.night("admin", "sync", "")
			next := p.from.add("admin", publicImage+c.next)
			p.from.set(old, c.retires)
			p.to.refuse("PUT", http.StatusBadRequest)
			p.run("admin", "sync", 1, "its successor has no complete copy: "+next)
			p.to.expectList(c.query, old)
			p.to.setIntercept(func(http.ResponseWriter, *http.Request) bool {
				if list := p.to.must("bob", "GET", "?status=active&"+c.query, ""); !strings.Contains(list, `"id"`) {
					t.Errorf("for a moment, %s selects no image", c.query)
				}
				return false
			})
			p.night("admin", "sync", "")
			p.to.expectList(c.query, next)
		})
	}
}

func TestCopyFollowsRollbackAndWithdrawal(t *testing.T) {
	p := startRegionPair(t)
	good := p.from.add("admin", publicImage+`"name": "a", "os_hidden": true`)
	p.from.awaitLaterSecond(good)
	bad := p.from.add("admin", publicImage+`"name": "a"`)
	unchecked := p.from.add("admin", publicImage+`"name": "a", "os_hidden": true, "tags": ["`+swap.UnfinishedTag+`"]`)
	p.night("admin", "copy", "")
	if p.to.show(unchecked) != nil {
		t.Error("an unchecked build was copied")
	}
	rollBack := func(isBack bool) {
		p.from.set(good, fmt.Sprint(`"os_hidden": `, !isBack))
		p.from.set(bad, fmt.Sprint(`"os_hidden": `, isBack))
	}
	rollBack(true)
	p.to.takeRequests()
	p.night("admin", "copy", "")
	p.to.expectList("name=a", good)
	changes := slices.DeleteFunc(p.to.takeRequests(), func(q string) bool { return strings.HasPrefix(q, "GET") })
	if !slices.Equal(changes, []string{"PATCH /v2/images/" + good, "PATCH /v2/images/" + bad}) {
		t.Errorf("%q", changes)
	}
	rollBack(false)
	p.night("admin", "copy", "")

	// A rollback after the comparison waits for the next run.
	p.from.set(bad, `"min_ram": 1`)
	p.from.setIntercept(func(_ http.ResponseWriter, q *http.Request) bool {
		if strings.HasSuffix(q.URL.Path, bad) {
			rollBack(true)
		}
		return false
	})
	p.run("admin", "copy", 0, "changed min_ram")
	p.to.expectList("name=a", bad)

	// A withdrawn build goes, even if the former one can't be shown.
	p.to.refuse("PATCH /v2/images/"+good, http.StatusBadRequest)
	p.run("admin", "copy", 1)
	p.to.expectList("name=a")
}

// A swap in the source can fall between the requests for its visible and its hidden images.
func TestSuccessorThatListsMissKeepsOldBuildVisible(t *testing.T) {
	p := startRegionPair(t)
	old := p.from.add("admin", publicImage+`"name": "a"`)
	p.night("admin", "copy", "")
	next := p.from.add("admin", publicImage+`"name": "a", "os_hidden": true`)
	p.from.setIntercept(func(_ http.ResponseWriter, q *http.Request) bool {
		if q.URL.Query().Get("os_hidden") == "true" {
			p.from.set(next, `"os_hidden": false`)
			p.from.set(old, `"os_hidden": true`)
		}
		return false
	})
	p.run("admin", "copy", 1, next)
	p.to.expectList("name=a", old)
}

func TestCopiesAreCreatedInOrderOfOriginals(t *testing.T) {
	p := startRegionPair(t)
	var named, tagged []string // the newest first, which has the lowest id
	for i := 3; i > 0; i-- {
		id := func(n int) string { return fmt.Sprintf(`"id": "%d%d000000-0000-4000-8000-000000000000"`, i, n) }
		named = slices.Insert(named, 0, p.from.add("admin", publicImage+id(0)+`, "name": "a"`))
		attributes := fmt.Sprintf(`%s, "name": "amphora-%d", "tags": ["t"]`, id(1), i)
		tagged = slices.Insert(tagged, 0, p.from.add("admin", publicImage+attributes))
		if i > 1 {
			p.from.awaitLaterSecond(tagged[0])
		}
	}
	p.run("admin", "copy "+named[2], 0)
	p.night("admin", "copy", "")
	p.to.expectList("name=a", named...)
	p.to.expectList("tag=t", tagged...)
}

func TestWrongOrderOfCopiesIsReported(t *testing.T) {
	p := startRegionPair(t)
	old := p.from.add("admin", publicImage+`"name": "1", "tags": ["t"]`)
	p.from.awaitLaterSecond(old)
	next := p.from.add("admin", publicImage+`"name": "2", "tags": ["t"]`)
	p.night("admin", "copy", "2")
	p.to.awaitLaterSecond(next)
	p.run("admin", "sync", 0, "wrong order: the newest copy with the tag t, but "+next)
	p.run("admin", "compare", 7, "wrong order")
	p.run("admin", "sync", 0, "2 unchanged")
	p.from.set(old, `"os_hidden": true`)
	p.night("admin", "sync", "")
}

func TestCopyNeedsFewRequests(t *testing.T) {
	const images, perImage, perRun = 30, 6, 16
	p := startRegionPair(t)
	for i := range images {
		p.from.addData("admin", fmt.Sprintf(`%s"name": "%d"`, publicImage, i), string(testkit.Bytes(1000+i)))
	}
	for _, most := range []int{images*perImage + perRun, perRun} {
		p.run("admin", "sync", 0)
		list := append(p.from.takeRequests(), p.to.takeRequests()...)
		if n := testkit.CountLines(strings.Join(list, "\n"), "/nodes"); len(list) > most || n > 2 {
			t.Errorf("%d requests, want at most %d, and %d for the nodes: %q", len(list), most, n, list)
		}
	}
}
