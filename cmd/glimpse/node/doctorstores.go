package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"path"
	"slices"
	"syscall"
	"time"

	"glimpse/backends"
	"glimpse/backends/open"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/diagnosis"
	"glimpse/cmd/glimpse/doctor"
	"glimpse/proxy/origin"
)

func storeCheck(id string, run func(context.Context, *doctor.Report) error) doctor.Check {
	return doctor.Check{
		Name: "the store " + id, Kind: diagnosis.StoreUnavailable, Subject: id, Run: run,
		Remedy: "correct stores." + id + ", or repair the store, its permissions and the way to it",
	}
}

// decodeStore returns the zero value for an invalid store, which checkMachine reports.
func decodeStore(c config.Config, id string) open.Config {
	oc, _ := open.Decode(id, c.Stores[id], open.Dirs{Data: c.DataDir, Config: c.FilesDir()})
	return oc
}

// usesItself reports whether a node reads a store without the help of other nodes.
func usesItself(c config.Config, oc open.Config) bool {
	isNear := zoneFilter(c)
	return c.Node.Role != "client" && (isNear == nil || isNear(oc.Zone) || oc.Zone == "" && oc.IsNodeLocal())
}

// checkStore runs the test of "glimpse store check". works: the store can take part in the test of shared objects.
func (e examiner) checkStore(ctx context.Context, st origin.Store, r *doctor.Report) (works bool, err error) {
	oc := decodeStore(e.config, st.ID)
	own := usesItself(e.config, oc)
	if !own {
		if attended, err := e.hasNodes(ctx, &st); attended || err != nil || e.config.Node.Role == "client" || e.config.Cluster.Edge {
			r.Skip("the store " + st.ID + " from nodes that read it through others")
			return false, nil //nolint:nilerr // the check of the database reports it
		}
		r.Note("the store " + st.ID + " has the zone " + st.Zone + ", in which no node runs with this store")
	}
	if st.PerTenant {
		r.Skip("the store " + st.ID + ", because it needs the token of a user")
		return false, nil
	}
	if f, ok := oc.Driver.(*open.File); ok {
		if err := f.CheckFolders(!IsWritable(st)); err != nil {
			return false, err
		}
	}
	report, err := e.admin.CheckStore(ctx, st)
	if _, ok := errors.AsType[searchError](err); ok {
		r.Skip("the store " + st.ID + ", because the database has named none of its images in time")
		return false, nil
	}
	for _, text := range report.Warnings {
		r.Note("the store " + st.ID + ": " + text)
	}
	if err == nil && IsWritable(st) {
		findFullFolders(st.ID, oc, r)
	}
	return err == nil && own && st.Type != "rbd" && st.Type != "web", err // the fsid identifies a Ceph
}

// A store is nearly full if each of its folders has less free space than both limits.
const (
	minFreePercent = 3
	minFreeBytes   = 5 << 30
)

func findFullFolders(id string, oc open.Config, r *doctor.Report) {
	folders := oc.Place().Folders
	hasSpace := func(folder string) bool {
		var fs syscall.Statfs_t
		return syscall.Statfs(folder, &fs) != nil || fs.Bavail*100 >= fs.Blocks*minFreePercent || fs.Bavail*uint64(fs.Bsize) >= minFreeBytes
	}
	if len(folders) > 0 && !slices.ContainsFunc(folders, hasSpace) {
		r.Find(doctor.StoreFull, id, "the file system of the store "+id+" is nearly full", "enlarge it, or delete images")
	}
}

// connectTime leaves a store time for its test if the database hangs.
const connectTime = 5 * time.Second

// checkStoreAlone is the test of "glimpse serve --check --connect" for one store.
func checkStoreAlone(ctx context.Context, c config.Config, id string, r *doctor.Report) (err error) {
	if oc := decodeStore(c, id); oc.Driver == nil || !usesItself(c, oc) || oc.Place().PerTenant {
		r.Skip("the store " + id + ", which this node can't use by itself")
		return nil
	}
	c.Stores = map[string]config.Store{id: c.Stores[id]}
	n := newCheckNode(c, slog.New(slog.DiscardHandler))
	defer func() { err = errors.Join(err, n.close(ctx)) }()
	connect, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	if checkDatabase(connect, n, new(ServiceTests)) != nil { // the check of the database reports it
		n.db = nil
	}
	var tests ServiceTests
	err = connectStores(ctx, n, &tests)
	tests.addTo(r)
	return err
}

// findOwnStore refuses the stores that this node must not touch.
func (e examiner) findOwnStore(id string) (origin.Store, error) {
	i := slices.IndexFunc(e.stores, func(st origin.Store) bool { return st.ID == id })
	if i < 0 || !usesItself(e.config, decodeStore(e.config, id)) {
		return origin.Store{}, fmt.Errorf("the node does not use the store %q", id)
	}
	return e.stores[i], nil
}

// share writes an object, asks other nodes for it, and deletes it.
func (e examiner) share(ctx context.Context, q doctor.ShareRequest) (sightings []doctor.Sighting, err error) {
	st, err := e.findOwnStore(q.Store)
	if err != nil {
		return nil, err
	}
	//mutate:false TestDoctorWritesNothingInTrialsAndReadOnlyStores
	if !IsWritable(st) {
		return nil, errors.New("the node may not write and delete an object")
	}
	key, _ := newProbeKey()
	err = withObject(ctx, st.Backend, key, []byte(key), func(at backends.Locator) error {
		p := doctor.Probe{Store: st.ID, Key: key}
		if u, err := url.Parse(at.Reveal()); err == nil && st.Type == "file" {
			p.Folder = path.Dir(u.Path)
		}
		sightings = e.allNodes().AskReaders(ctx, q.Readers, p)
		return nil
	})
	return sightings, err
}

// look searches the object of another node, where a download would search an image of that node.
func (e examiner) look(ctx context.Context, p doctor.Probe) (doctor.Sighting, error) {
	st, err := e.findOwnStore(p.Store)
	if _, token, _ := backends.ParseImageKey(p.Key); err != nil || token == "" {
		return "", errors.Join(errInvalidRequest, err)
	}
	if st.Type == "file" {
		if !slices.Contains(decodeStore(e.config, st.ID).Place().Folders, p.Folder) {
			return doctor.Unseen, nil
		}
		at := backends.NewLocator((&url.URL{Scheme: "file", Path: path.Join(p.Folder, p.Key)}).String())
		return doctor.Look(ctx, !st.Unshared && doctor.MayLag(p.Folder), func(ctx context.Context) error {
			doctor.Refresh(p.Folder)
			_, err := st.Backend.Stat(ctx, at)
			return err
		}), nil
	}
	if !IsWritable(st) {
		return doctor.Unknown, nil
	}
	w, err := st.Backend.Create(ctx, p.Key, 0) // only names the object: a store holds no data before the first Write
	if err != nil {
		return "", err
	}
	at := w.Locator().AsOwn()
	return doctor.Look(ctx, true, func(ctx context.Context) error {
		_, err := st.Backend.Stat(ctx, at)
		return err
	}), w.Cancel()
}
