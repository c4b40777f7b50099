package doctor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/backends/file"
	"glimpse/backends/open"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/images/origin"
	"glimpse/registry/sqlstore"
)

func storeCheck(id string, run func(context.Context, *Report) error) Check {
	return Check{
		Name: "the store " + id, Kind: diagnosis.StoreUnavailable, Subject: id,
		Run:    func(ctx context.Context, r *Report) error { return findRefusal(id, run(ctx, r), r) },
		Remedy: "correct stores." + id + ", or repair the store, its permissions and the way to it",
	}
}

// usesItself reports whether a node reads a store without the help of other nodes.
func usesItself(c config.Config, oc open.Config) bool {
	return c.Node.Role != "client" && (!c.IsClustered() || diagnosis.MemberOf(c).Reads(oc.Zone) || oc.Zone == "" && oc.IsNodeLocal())
}

// checkStore runs the test of "glimpse store check". works: the store can take part in the test of shared objects.
func (n Node) checkStore(ctx context.Context, st origin.Store, r *Report) (works bool, err error) {
	oc := diagnosis.DecodeStores(n.Config)[st.ID]
	own := usesItself(n.Config, oc)
	if !own {
		if attended, err := n.HasNodes(ctx, &st); attended || err != nil || n.Config.Node.Role == "client" || n.Config.Cluster.Edge {
			r.Skip("the store " + st.ID + " from nodes that read it through others")
			return false, nil //nolint:nilerr // the check of the database reports it
		}
		r.Note("the store " + st.ID + " has the zone " + st.Zone + ", in which no node runs with this store")
	}
	if st.PerTenant {
		r.Skip("the store " + st.ID + ", because it needs the token of a user")
		return false, nil
	}
	if f, ok := oc.Driver.(*file.Driver); ok {
		if n.findMissingMount(ctx, st, r) {
			return false, nil
		}
		if err := checkFolderAccess(f, IsWritable(st)); err != nil {
			return false, err
		}
		n.findUnreadableFiles(ctx, st.ID, oc.Place().Folders, r)
	}
	report, err := CheckStore(ctx, st, n.FindImage)
	if _, ok := errors.AsType[searchError](err); ok {
		r.Skip("the store " + st.ID + ", because the database has named none of its images in time")
		return false, nil
	}
	if errors.Is(err, backends.ErrVacant) {
		r.Note("the store " + st.ID + ": " + backends.ErrVacant.Error())
		return false, nil
	}
	for _, text := range report.Warnings {
		r.Note("the store " + st.ID + ": " + text)
	}
	if text := DescribeParents(st, report); err == nil && text != "" {
		r.Note(text)
	}
	if err == nil && IsWritable(st) {
		findLowSpace(ctx, st, r)
		n.noteAliases(ctx, st, r)
	}
	return err == nil && own && st.Traits.FSIDKey == "" && !st.Traits.ReadOnly, err // the fsid identifies a Ceph
}

// findMissingMount precedes the test of the permissions. A bare mount point usually belongs to root, and that is no mistake.
func (n Node) findMissingMount(ctx context.Context, st origin.Store, r *Report) (found bool) {
	folders, ok := backends.As[*file.Store](st.Backend)
	if !ok || folders.DescribeFault() != file.NotMounted {
		return false
	}
	cause := "the test of the store " + st.ID + " fails in a folder, because " + file.NotMounted
	if _, err := CheckStore(ctx, st, n.FindImage); err != nil {
		cause += " (" + err.Error() + ")"
	}
	r.Find(diagnosis.StoreUnavailable, st.ID, cause, "mount the file system of stores."+st.ID+".path, which the node then uses by itself")
	return true
}

// connectTime leaves a store time for its test if the database hangs.
const connectTime = 5 * time.Second

// checkStoreAlone is the test of "glimpse serve --check --connect" for one store.
func (p Parts) checkStoreAlone(ctx context.Context, c config.Config, id string, r *Report) error {
	if oc := diagnosis.DecodeStores(c)[id]; oc.Driver == nil || !usesItself(c, oc) || oc.Place().PerTenant {
		r.Skip("the store " + id + ", which this node can't use by itself")
		return nil
	}
	c.Stores = map[string]config.Store{id: c.Stores[id]}
	connect, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	log := slog.New(slog.DiscardHandler)
	return p.withDatabase(connect, c, log, new(ServiceTests), func(db *sqlstore.DB, err error) error {
		if err != nil { // the check of the database reports it
			db = nil
		}
		var tests ServiceTests
		defer tests.addTo(r)
		return p.ConnectStores(ctx, c, db, log, &tests)
	})
}

// findOwnStore refuses the stores that this node must not touch.
func (n Node) findOwnStore(id string) (origin.Store, error) {
	i := slices.IndexFunc(n.Stores, func(st origin.Store) bool { return st.ID == id })
	if i < 0 || !usesItself(n.Config, diagnosis.DecodeStores(n.Config)[id]) {
		return origin.Store{}, fmt.Errorf("the node does not use the store %q", id)
	}
	return n.Stores[i], nil
}

// Share writes an object, asks other nodes for it, and deletes it.
func (n Node) Share(ctx context.Context, q ShareRequest) (sightings []Sighting, err error) {
	st, err := n.findOwnStore(q.Store)
	if err != nil {
		return nil, err
	}
	//mutate:false cmd/glimpse/node.TestDoctorWritesNothingInTrialsAndReadOnlyStores
	if !IsWritable(st) {
		return nil, errors.New("the node may not write and delete an object")
	}
	key, _ := backends.NewTestKey()
	err = withObject(ctx, st.Backend, key, []byte(key), func(at backends.Locator) error {
		sightings = n.Cluster.askReaders(ctx, q.Readers, describeProbe(st, key, at))
		return nil
	})
	return sightings, err
}

// Look searches the object of another node, where a download would search an image of that node.
func (n Node) Look(ctx context.Context, p Probe) (Sighting, error) {
	st, err := n.findOwnStore(p.Store)
	if _, token, _ := backends.ParseImageKey(p.Key); err != nil || token == "" {
		return "", errors.Join(errors.New("the probe is invalid"), err)
	}
	if st.Traits.Folder {
		if !slices.Contains(diagnosis.DecodeStores(n.Config)[st.ID].Place().Folders, p.Folder) {
			return Unseen, nil
		}
		at := fileLocator(p.Folder, p.Key)
		hides, err := file.Inspect(ctx, p.Folder, func() bool { return hidesNewFiles(p.Folder) })
		if err != nil {
			return "", err
		}
		return awaitObject(ctx, !st.Unshared && hides, func(ctx context.Context) error {
			// An open makes an NFS client compare its cache of the folder with the server. Stat reports the errors.
			_ = tryOpen(ctx, p.Folder, p.Folder)
			_, err := st.Backend.Stat(ctx, at)
			return err
		}), nil
	}
	if !IsWritable(st) {
		return Unknown, nil
	}
	w, err := st.Backend.Create(ctx, p.Key, 0) // only names the object: a store holds no data before the first Write
	if err != nil {
		return "", err
	}
	at := w.Locator().AsOwn()
	return awaitObject(ctx, true, func(ctx context.Context) error {
		_, err := st.Backend.Stat(ctx, at)
		return err
	}), w.Cancel()
}
