package doctor

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"

	"glimpse/backends"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/sqlstore"
)

// listedDoubts limits the images that a finding names.
const listedDoubts = 20

// findDoubts has one finding for each pair of stores.
func findDoubts(all []registry.DoubtfulDeletion, r *Report) {
	byPair := map[string][]registry.DoubtfulDeletion{}
	for _, d := range all {
		pair := d.Store + " " + d.Doubt.Store
		byPair[pair] = append(byPair[pair], d)
	}
	for _, pair := range slices.Sorted(maps.Keys(byPair)) {
		doubts := byPair[pair]
		var ids []string
		for _, d := range doubts[:min(len(doubts), listedDoubts)] {
			ids = append(ids, d.ImageID)
		}
		first := doubts[0]
		r.Find(DeletionsDoubtful, pair,
			fmt.Sprintf("the store %s has doubtful deletions (%d, for the images %s), because %v",
				first.Store, len(doubts), strings.Join(ids, ", "), first.Doubt),
			"make these images readable in the store "+first.Doubt.Store+", upgrade its nodes, "+
				"and run glimpse service run reaper; docs/deletion.md has further ways to settle a doubt")
	}
}

// noteWaitingDeletions names the deletions that would run as soon as the id of their store is writable again.
func noteWaitingDeletions(ctx context.Context, c config.Config, db *sqlstore.DB, r *Report) {
	counts, err := db.Deletions.WaitingDeletions(ctx)
	if err != nil {
		r.Skip("whether deletions wait for a read-only store")
	}
	stores := diagnosis.DecodeStores(c)
	for _, id := range slices.Sorted(maps.Keys(counts)) {
		if stores[id].ReadOnly {
			r.Note(fmt.Sprintf("deletions wait for the read-only store %s (%d), and run when this id takes writes again",
				id, counts[id]))
		}
	}
}

// noteUnfoundFiles names the deletions that no node takes. That is no fault: the node with the file may be stopped.
func noteUnfoundFiles(ctx context.Context, db *sqlstore.DB, r *Report) {
	all, err := db.Deletions.UnfoundFiles(ctx)
	if err != nil {
		r.Skip("whether deletions wait for lost files")
	}
	var ids []string
	for _, up := range all[:min(len(all), listedDoubts)] {
		ids = append(ids, up.ImageID)
	}
	if len(ids) > 0 {
		r.Note(fmt.Sprintf("deletions wait for files that no node has found in its folder (%d, for the images %s). "+
			"If all nodes run, the files are lost: glimpse db purge --images then ends the deletions that are older "+
			"than its --age", len(all), strings.Join(ids, ", ")))
	}
}

// noteAliases names the other stores that lead to the place of a store. Their own checks report their errors.
func (n Node) noteAliases(ctx context.Context, st origin.Store, r *Report) {
	configs := diagnosis.DecodeStores(n.Config)
	others := slices.DeleteFunc(slices.Clone(n.Stores), func(o origin.Store) bool {
		asksItself := IsWritable(o) && o.ID <= st.ID
		return o.Type != st.Type || asksItself || o.PerTenant || !usesItself(n.Config, configs[o.ID])
	})
	if len(others) == 0 {
		return
	}
	note := func(isAlias func(context.Context, origin.Store) bool) {
		ctx, cancel := context.WithTimeout(ctx, graceTime)
		defer cancel()
		for i, is := range each(others, func(o origin.Store) bool { return isAlias(ctx, o) }) {
			if is {
				r.Note("the stores " + st.ID + " and " + others[i].ID + " are two ids of one place, " +
					"so an image in both has no second copy elsewhere")
			}
		}
	}
	key, _ := backends.NewTestKey()
	if pool := findPool(ctx, st, key); pool != "" {
		note(func(ctx context.Context, o origin.Store) bool { return findPool(ctx, o, key) == pool })
		return
	}
	_ = withObject(ctx, st.Backend, key, []byte(key), func(backends.Locator) error {
		note(func(ctx context.Context, o origin.Store) bool {
			return hasKey(ctx, o, configs[o.ID].Place().Folders, key)
		})
		return nil
	})
}

// findPool returns a text with the fsid and the pool that a Ceph itself reports, or "".
func findPool(ctx context.Context, st origin.Store, key string) string {
	if ceph, ok := backends.As[backends.DirectStore](st.Backend); ok {
		if at, err := ceph.DirectLocation(ctx, key); err == nil {
			return at.Reveal()
		}
	}
	return ""
}

func hasKey(ctx context.Context, st origin.Store, folders []string, key string) bool {
	exists := func(at backends.Locator) bool {
		_, err := st.Backend.Stat(ctx, at)
		return err == nil
	}
	if st.Traits.Folder {
		return slices.ContainsFunc(folders, func(folder string) bool { return exists(fileLocator(folder, key)) })
	}
	w, err := st.Backend.Create(ctx, key, 0) // only names the object: a store holds no data before the first Write
	return err == nil && w.Cancel() == nil && exists(w.Locator().AsOwn())
}

func fileLocator(folder, key string) backends.Locator {
	return backends.NewLocator((&url.URL{Scheme: "file", Path: path.Join(folder, key)}).String())
}
