package node

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"glimpse/backends"
	"glimpse/backends/file"
	"glimpse/backends/open"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/origin"
	"glimpse/registry"
)

func (n *Node) openStores(ctx context.Context) ([]origin.Store, error) {
	var stores []origin.Store
	for _, id := range slices.Sorted(maps.Keys(n.config.Stores)) {
		st, err := n.openStore(ctx, id)
		if err != nil {
			return nil, err
		}
		stores = append(stores, st)
	}
	return stores, nil
}

func (n *Node) openStore(ctx context.Context, id string) (origin.Store, error) {
	keys, err := n.storeKeys(ctx, id)
	if err != nil {
		return origin.Store{}, err
	}
	oc, err := open.Decode(id, keys, open.Dirs{Data: n.config.DataDir, Config: n.config.FilesDir()})
	if err != nil {
		return origin.Store{}, err
	}
	oc.OnUnavailable, oc.ChunkSize = n.reportUnavailable(id), n.settings.geometry.ChunkSize
	oc.KeepData = n.config.Trial
	if f, ok := oc.Driver.(*open.File); ok {
		verifyFolders(f, oc, n.config, n.id, n.db)
		//mutate:replace cmd/tests/systest.TestFolderWithoutImagesIsMissedOnlyIfUploadsNeedIt && => ||
		f.Optional = id != n.config.DefaultStore && len(oc.Keep) == 0 // otherwise, uploads or copies need the folder
		f.Log, f.OnUnavailable = n.log.With("store", id), n.countUnavailable(id)
	}
	if w, ok := oc.Driver.(*open.Web); ok {
		//mutate:delete TestURLsOfUsersFollowConfiguredRules
		w.CheckProposed, w.DeniedNetworks = n.config.Import.Rules.ForLocations(w.AllowedHosts)
		w.AllowedHosts = slices.Concat(w.AllowedHosts, n.config.Import.AllowedHosts)
	}
	b, err := open.Open(ctx, id, oc)
	if err != nil {
		return origin.Store{}, err
	}
	n.onClose(func(context.Context) error { return b.Close() })
	n.guardLateDeletions(id, b)
	b = n.withProbe(id, b)
	if oc.Zone != "" {
		if n.storePlaces == nil {
			n.storePlaces = map[string]open.Place{}
		}
		n.storePlaces[id] = oc.Place()
	}
	_, perTenant := backends.AsTenantStore(b)
	return origin.Store{
		//mutate:replace TestServicesDeleteOnlyDataWithoutAUse oc.ReadOnly || b.Caps().ReadOnly => false
		ID: id, Type: oc.Type, Description: oc.Description, Weight: oc.Weight, ReadOnly: oc.ReadOnly || b.Caps().ReadOnly,
		MemoryOnly: oc.Cache == "off" || oc.Cache != "on" && skipsDiskCache(n.config, oc), Unshared: oc.IsNodeLocal(), NoDiskCache: oc.Cache == "off", Zone: oc.Zone,
		//mutate:replace TestLocationsReachNoDataOfConfiguredStores open.UserSchemes => open.Schemes
		Schemes: open.Schemes(oc.Type), UserSchemes: open.UserSchemes(oc.Type), Credentials: open.HoldsCredentials(oc.Type), Properties: oc.Driver.Properties(), Backend: n.tracer.Store(id, backends.Observe(b, n.metrics.observeStore(id))),
		//mutate:replace TestLocationsReachNoDataOfConfiguredStores Owns: oc.Owns(), =>
		Owns: oc.Owns(), Metadata: oc.Metadata(), StoreRaw: oc.StoreAs == "raw", PerTenant: perTenant, Limited: oc.RateLimit > 0 || oc.MaxStreams > 0,
		//mutate:replace TestOnlySelectedImagesBecomeRawDisks MaxSize: int64(oc.RawMaxSize), =>
		//mutate:replace TestOnlySelectedImagesBecomeRawDisks Owners: oc.RawOwners, =>
		//mutate:replace TestOnlySelectedImagesBecomeRawDisks Visibilities: oc.RawVisibilities, =>
		//mutate:replace TestOnlySelectedImagesBecomeRawDisks Tags: oc.RawTags =>
		RawRule: origin.RawRule{MaxSize: int64(oc.RawMaxSize), Owners: oc.RawOwners, Visibilities: oc.RawVisibilities, Tags: oc.RawTags},
	}, nil
}

// renewStores updates the credentials of valid running stores. The returned keys take effect only after a restart.
func (n *Node) renewStores(next config.Config) (restart []string, err error) {
	var errs []error
	for _, st := range n.stores {
		keys, ok := next.Stores[st.ID]
		if !ok {
			restart = append(restart, "stores."+st.ID)
			continue
		}
		changed, err := open.UpdateCredentials(st.ID, st.Backend, n.config.Stores[st.ID], keys, open.Dirs{Data: n.config.DataDir, Config: next.FilesDir()})
		restart, errs = append(restart, changed...), append(errs, err)
	}
	for _, id := range slices.Sorted(maps.Keys(next.Stores)) {
		if _, ok := n.config.Stores[id]; !ok {
			restart = append(restart, "stores."+id)
		}
	}
	return restart, errors.Join(errs...)
}

// zoneFilter returns a function that reports whether this node reads stores of a zone: its own, or "" outside edge zones.
func zoneFilter(c config.Config) func(zone string) bool {
	if !c.IsClustered() {
		return nil
	}
	return func(zone string) bool { return zone == c.Node.Zone && zone != "" || zone == "" && !c.Cluster.Edge }
}

// skipsDiskCache reports whether the data is already on a local disk, or Ceph clones the images without Glimpse.
// The Ceph of another zone is behind a WAN, so its data is worth the space.
func skipsDiskCache(c config.Config, oc open.Config) bool {
	return oc.IsNodeLocal() || oc.Type == "rbd" && c.API.ShowImageDirectURL && !isInOtherZone(c, oc)
}

// folderRegistry stores the markers of folders and finds their images, so that a file store notices an unmounted folder.
type folderRegistry struct {
	registry interface {
		registry.Settings
		registry.Locations
	}
	node  string // id of this node if the folder is private, else ""
	owner string // only files of this node count; "": files of all nodes
}

// verifyFolders makes a file store compare its folders with the database. Client nodes never read read-only folders.
func verifyFolders(f *open.File, oc open.Config, c config.Config, node string, r registry.Registry) {
	if oc.ReadOnly && c.Node.Role == "client" {
		return
	}
	records := folderRegistry{registry: r}
	if !f.Shared {
		records.node = node
		if c.IsClustered() {
			records.owner = node
		}
	}
	f.Registry = records
}

// setting returns the name of the marker of a folder. Former versions use the same name for shared folders.
func (r folderRegistry) setting(folder string) string {
	if r.node != "" {
		folder = r.node + " " + folder
	}
	return fmt.Sprintf("folder %x", sha256.Sum256([]byte(folder)))
}

func (r folderRegistry) Marker(ctx context.Context, folder string) (string, error) {
	return r.registry.GetSetting(ctx, r.setting(folder))
}

func (r folderRegistry) SetMarker(ctx context.Context, folder, text string) (string, error) {
	return r.registry.InitSetting(ctx, r.setting(folder), text)
}

// Files returns the names of images in a folder. Glance does not escape the paths in URLs.
func (r folderRegistry) Files(ctx context.Context, folder string, n int) ([]string, error) {
	escaped := (&url.URL{Path: folder}).EscapedPath()
	var prefixes []string
	for _, scheme := range []string{"file://", "filesystem://"} {
		prefixes = append(prefixes, scheme+folder+"/", scheme+escaped+"/")
	}
	urls, err := r.registry.LocationURLs(ctx, prefixes, r.owner, n)
	names := make([]string, 0, len(urls))
	for _, u := range urls {
		for _, p := range prefixes {
			if name, ok := strings.CutPrefix(u.Reveal(), p); ok && name != "" {
				names = append(names, name)
				break
			}
		}
	}
	return names, err
}

var _ file.Registry = folderRegistry{}
