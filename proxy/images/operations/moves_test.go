package operations

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/services/consistency"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

var movingIDs = []string{"a", "b", "c"}

// movingCloud has three stores, which its operator changes. The operator never removes data.
type movingCloud struct {
	*bench
	db      *sqltest.Store
	dir     string
	names   int
	config  map[string]movingStore
	delayed bool
	images  []string
}

func newMovingCloud(t *testing.T, servers, delayed bool) *movingCloud {
	c := &movingCloud{bench: &bench{t: t}, db: sqltest.New(t, time.Hour), dir: sqltest.MemoryDir(t), delayed: delayed}
	c.config = map[string]movingStore{}
	for _, id := range movingIDs {
		c.config[id] = movingStore{name: c.newName(c.newPlace()), isServer: servers}
	}
	c.restart()
	return c
}

func (c *movingCloud) newPlace() string {
	place, err := os.MkdirTemp(c.dir, "place")
	testkit.Must(c.t, err)
	return place
}

func (c *movingCloud) newName(target string) string {
	c.names++
	name := filepath.Join(c.dir, fmt.Sprint("name", c.names))
	place, err := filepath.EvalSymlinks(target)
	testkit.Must(c.t, err)
	testkit.Must(c.t, os.Symlink(place, name))
	return name
}

func (c *movingCloud) restart() {
	c.bench = newBench(c.t, func(s *settings) {
		s.Registry, s.Stores, s.DefaultStore, s.DelayedDelete, s.LeaseRenew = c.db, nil, "a", c.delayed, time.Minute
		for _, id := range movingIDs {
			s.Stores = append(s.Stores, c.config[id].open(c.t, id))
		}
	})
	c.reg.Registry = c.db
}

// change does one thing that operators do to the store x, and restarts the node.
func (c *movingCloud) change(what, x, y string) {
	c.t.Log(what, x, y)
	st, other := c.config[x], c.config[y]
	switch what {
	case "rename":
		st.name = c.newName(st.name)
	case "alias":
		st.name = c.newName(other.name)
	case "share":
		st.name = other.name
	case "redirect": // the address stays, and leads to another place
		testkit.Must(c.t, os.Rename(c.newName(other.name), st.name))
	case "swap":
		st, c.config[y] = other, st
	case "mirror":
		place := c.newPlace()
		testkit.Must(c.t, os.CopyFS(place, os.DirFS(other.name)))
		st.name = c.newName(place)
	case "outgrow":
		st.former, st.name = st.name, c.newName(c.newPlace())
	case "remount":
		st.former, st.name = st.name, c.newName(st.name)
	case "inherit":
		st.former = other.name
	case "relabel": // all rows get an id that no store has
		c.db.Exec(fmt.Sprintf(`UPDATE image_locations SET meta_data = REPLACE(meta_data, '"%s"', '"was-%[1]s"')`, x),
			fmt.Sprintf("UPDATE glimpse_uploads SET store = 'was-%s' WHERE store = '%[1]s'", x))
	case "protect":
		st.readOnly = !st.readOnly
	case "silence":
		st.silent = true
	case "recover":
		st.silent, st.readOnly = false, false
	case "rewrite":
		for _, l := range c.locations() {
			if l.Metadata[image.StoreKey] == y {
				const update = `UPDATE image_locations SET value = '%s', meta_data = '{"store": "%s"}' WHERE id = %d`
				c.db.Exec(fmt.Sprintf(update, st.prefix()+origin.ObjectKey(l.URL), x, l.ID))
			}
		}
	}
	c.config[x] = st
	c.restart()
}

// work does one thing that users or services do.
func (c *movingCloud) work(what, imageID, store string) error {
	ctx := c.t.Context()
	switch what {
	case "upload":
		m := c.queued(nil)
		c.images = append(c.images, m.ID)
		_, err := c.Uploader.Upload(ctx, Upload{Image: m, Store: store, Body: strings.NewReader(m.ID), Announced: -1})
		return err
	case "check":
		_, err := c.check()
		return err
	case "restore":
		_, err := c.db.RestoreImage(ctx, imageID)
		return err
	case "days":
		return c.passDays()
	}
	m, err := c.db.Get(ctx, imageID)
	switch copies := c.stores.In(m, store); {
	case err != nil:
		return err
	case what == "copy":
		return c.Copier.Copy(ctx, m, store, nil)
	case what == "leave":
		return c.Deleter.DeleteFromStore(ctx, m, store)
	case what == "delete":
		return c.Deleter.Delete(ctx, m)
	case len(copies) > 0 && c.stores.IsReplaceable(m, copies[0]):
		return c.repair(m, copies[0])
	}
	return nil
}

func (c *movingCloud) repair(m image.Image, l image.Location) error {
	target, err := c.origin.Resolver.ResolveForAudit(c.t.Context(), m, l)
	if err != nil {
		return err
	}
	return c.Copier.StoreAgain(c.t.Context(), m, l, target, true, func(_ context.Context, w io.Writer) error {
		_, err := io.WriteString(w, m.ID)
		return err
	})
}

// check is db check --delete-unused. It returns the number of objects that it calls unused.
func (c *movingCloud) check() (unused int, err error) {
	checker := consistency.Checker{
		Registry: c.db, Stores: c.stores, NodeID: "n1", DeleteUnused: true,
		IsElsewhere: c.origin.Resolver.IsOnOtherNode, MayDelete: c.Deleter.twins.MayDelete,
		Found:             func(p consistency.Problem) { unused += strings.Count(p.What, "no image uses") },
		CountUnusedCached: func(context.Context, time.Duration) (int, error) { return 0, nil },
		CheckName:         func(context.Context, string, string) (none consistency.NameProblem, _ error) { return none, nil },
	}
	_, err = checker.Run(c.t.Context())
	return unused, err
}

func (c *movingCloud) passDays() error {
	_, err := c.Deleter.Scrub(c.t.Context(), -time.Hour)
	testkit.Must(c.t, err)
	reaper := registry.Reaper{
		Uploads: c.db, Deleter: c.Deleter, Access: c.origin.Resolver.Reach(), Log: slog.New(slog.DiscardHandler),
	}
	c.db.ExpireUploadLeases()
	_, _ = reaper.RunOnce(c.t.Context()) // the second run repeats what has failed
	c.db.PassDays()
	_, err = reaper.RunOnce(c.t.Context())
	return err
}

func (c *movingCloud) locations() []registry.ImageLocation {
	all, err := c.db.LocationsAfter(c.t.Context(), 0, 1000)
	testkit.Must(c.t, err)
	return all
}

func (c *movingCloud) files(prefix string) []string {
	all, err := filepath.Glob(filepath.Join(c.dir, "place*", prefix+"*"))
	testkit.Must(c.t, err)
	return all
}

// survey says for each promise whether it holds now. It reads the files itself.
func (c *movingCloud) survey() map[string]bool {
	holds := map[string]bool{}
	allAnswer := !slices.ContainsFunc(movingIDs, func(id string) bool { return c.config[id].silent })
	for _, l := range c.locations() {
		st := c.stores.Of(l.Location)
		works := st != nil && hasBytes(c.config[st.ID].fileOf(l.URL.Reveal()), l.ImageID)
		if allAnswer {
			holds[fmt.Sprint("location ", l.ID, " has its bytes")] = works
		}
		holds[l.ImageID+" can be read"] = holds[l.ImageID+" can be read"] || works
		holds[l.ImageID+" has its bytes in some place"] = len(c.files(l.ImageID)) > 0
	}
	return holds
}

// Names that repeat are more likely.
var (
	movingWork    = strings.Fields("upload copy copy copy leave leave leave repair check days days delete restore")
	movingChanges = strings.Fields("rename alias share redirect swap mirror protect silence recover recover rewrite " +
		"outgrow remount inherit relabel relabel")
)

func (c *movingCloud) run(r *rand.Rand, withChanges bool) {
	pick := func(from []string) string { return from[r.IntN(len(from))] }
	for _, id := range movingIDs {
		testkit.Must(c.t, c.work("upload", "", id))
		_ = c.work("copy", c.images[len(c.images)-1], pick(movingIDs)) // it can have this copy already
	}
	for range 30 {
		switch x, y, chance := pick(movingIDs), pick(movingIDs), r.IntN(12); {
		case !withChanges || chance > 3:
			c.workAndCheck(pick(movingWork), pick(c.images), x)
		case chance > 0:
			c.change(pick(movingChanges), x, y)
		default: // a whole move, whose deletions wait for the next change
			c.change("protect", x, y)
			for _, id := range c.images {
				c.workAndCheck("copy", id, y)
				c.workAndCheck("leave", id, x)
			}
			c.change(pick(movingChanges), x, y)
			c.change("recover", x, y)
			c.workAndCheck("days", "", "")
		}
	}
}

func (c *movingCloud) workAndCheck(what, imageID, store string) {
	before := c.survey()
	c.t.Log(what, imageID, store, c.work(what, imageID, store))
	for promise, holds := range c.survey() {
		if held, known := before[promise]; !holds && (held || !known) {
			c.t.Fatal("no longer true:", promise)
		}
	}
}

func forEachSequence(t *testing.T, n int, test func(*movingCloud, *rand.Rand)) {
	if os.Getenv("GLIMPSE_LONG") != "" {
		n *= 25
	}
	for i := range n {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			test(newMovingCloud(t, i%3 > 0, i%2 > 0), rand.New(rand.NewPCG(testkit.Seed(t), uint64(i))))
		})
	}
}

func TestMovesLoseNoData(t *testing.T) {
	forEachSequence(t, 30, func(c *movingCloud, r *rand.Rand) { c.run(r, true) })
}

func TestWithoutMovesAllDeletedDataGoes(t *testing.T) {
	forEachSequence(t, 12, func(c *movingCloud, r *rand.Rand) {
		c.run(r, false)
		testkit.Must(c.t, c.passDays())
		if files, used := c.files(""), len(c.locations()); len(files) != used {
			c.t.Errorf("%d locations, but the files %q", used, files)
		}
	})
}

func TestDeletedDataGoesFromFormerPlacesAndIDs(t *testing.T) {
	c := newMovingCloud(t, false, true)
	testkit.Must(t, c.work("upload", "", "a"))
	testkit.Must(t, c.work("copy", c.images[0], "b"))
	c.change("protect", "a", "a")
	testkit.Must(t, c.work("leave", c.images[0], "a"))
	for _, what := range []string{"outgrow", "relabel", "recover"} {
		c.change(what, "a", "a")
	}
	testkit.Must(t, c.passDays())
	if files := c.files(""); len(files) != 1 || !c.survey()[c.images[0]+" can be read"] {
		t.Errorf("the files are %q", files)
	}
}

func TestObjectUnderAnotherNameIsNotCalledUnused(t *testing.T) {
	for _, servers := range []bool{false, true} {
		c := newMovingCloud(t, servers, false)
		testkit.Must(t, c.work("upload", "", "a"))
		for _, step := range []struct {
			change string
			unused int
		}{{"alias", 0}, {"mirror", 1}} {
			c.change(step.change, "b", "a")
			if unused, err := c.check(); unused != step.unused || err != nil {
				t.Errorf("%s: %d unused objects: %v", step.change, unused, err)
			}
		}
	}
}

func TestCopyLeavesItsStoreOnlyWithAProof(t *testing.T) {
	for changes, want := range map[string]image.Kind{
		"alias a": image.Forbidden, "protect a,protect b": image.Conflict, "silence b": image.Unavailable,
	} {
		c := newMovingCloud(t, true, false)
		testkit.Must(t, c.work("upload", "", "a"))
		testkit.Must(t, c.work("copy", c.images[0], "b"))
		for change := range strings.SplitSeq(changes, ",") {
			what, store, _ := strings.Cut(change, " ")
			c.change(what, store, "b")
		}
		err := c.work("leave", c.images[0], "a")
		if image.KindOf(err) != want || len(c.locations()) != 2 || len(c.files("")) != 2 {
			t.Errorf("%s: %v, files %q", changes, err, c.files(""))
		}
	}
}
