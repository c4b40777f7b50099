package storage

import (
	"context"
	"errors"
	"maps"
	"slices"

	"glimpse/backends"
	"glimpse/backends/driver"
	"glimpse/backends/file"
	"glimpse/backends/open"
	"glimpse/backends/web"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/images/origin"
)

func (s *Stores) openStore(ctx context.Context, id string) (origin.Store, error) {
	keys, err := s.storeKeys(ctx, id)
	if err != nil {
		return origin.Store{}, err
	}
	oc, err := open.Decode(id, keys, driver.Dirs{Data: s.Config.DataDir, Config: s.Config.FilesDir()})
	if err != nil {
		return origin.Store{}, err
	}
	oc.Judge, oc.ChunkSize = origin.Judge{Store: id, Health: s.health}, s.Settings.Geometry.ChunkSize
	oc.KeepData = s.Config.Trial
	//mutate:delete cmd/glimpse/commands.TestTemporaryFolderTakesNoUploads
	oc.ReadOnly = oc.ReadOnly || s.Config.IsTemporary(oc)
	if f, ok := oc.Driver.(*file.Driver); ok {
		verifyFolders(f, oc, s.Config, s.NodeID, folderRecords{savedMarkers{s.DB.Settings, s.Saved}, s.DB.Inventory})
		//mutate:replace cmd/tests/systest/stores.TestFolderWithoutImagesIsMissedOnlyIfUploadsNeedIt && => ||
		f.Optional = id != s.Config.DefaultStore && len(oc.Keep) == 0 // otherwise, uploads or copies need the folder
		if s.looksOnly {
			f.Registry, f.LookOnly = nil, true
		}
		f.Log = s.Log.With("store", id)
	}
	if w, ok := oc.Driver.(*web.Driver); ok {
		//mutate:delete cmd/glimpse/node.TestURLsOfUsersFollowConfiguredRules
		w.CheckProposed, w.DeniedNetworks = s.Config.Import.Rules.ForLocations(w.AllowedHosts)
		w.AllowedHosts = slices.Concat(w.AllowedHosts, s.Config.Import.AllowedHosts)
	}
	b, err := open.Open(ctx, id, oc)
	if err != nil {
		return origin.Store{}, err
	}
	s.OnClose(func(context.Context) error { return b.Close() })
	s.guardLateDeletions(id, b)
	if f := backends.FallbackOf(b); f != nil {
		f.Log = s.Log.With("store", id)
	}
	place := oc.Place()
	if oc.Zone != "" {
		s.places[id] = place
	}
	_, perTenant := backends.AsTenantStore(b)
	return origin.Store{
		Former: place.IsFormer(oc.Type), FormerNames: place.Former, FSID: newFSID(oc.Type, place),
		Timeout: oc.Timeout, Limits: backends.Limits{Rate: int64(oc.RateLimit), Streams: oc.MaxStreams},
		//mutate:replace cmd/glimpse/node.TestServicesDeleteOnlyDataWithoutAUse oc.ReadOnly || b.Caps().ReadOnly => false
		//mutate:replace TestStoresHaveTraitsOfTheirTypes Traits: oc.Traits(), =>
		ID: id, Type: oc.Type, Traits: oc.Traits(), Description: oc.Description, Weight: oc.Weight, ReadOnly: oc.ReadOnly || b.Caps().ReadOnly,
		MemoryOnly: oc.Cache == "off" || oc.Cache != "on" && skipsDiskCache(s.Config, oc), Unshared: oc.IsNodeLocal(), NoDiskCache: oc.Cache == "off", Zone: oc.Zone,
		//mutate:replace cmd/glimpse/node.TestLocationsReachNoDataOfConfiguredStores open.UserSchemes => open.Schemes
		Schemes: open.Schemes(oc.Type), UserSchemes: open.UserSchemes(oc.Type), Credentials: open.HoldsCredentials(oc.Type), Properties: oc.Driver.Properties(), Backend: s.Observe(id, b),
		//mutate:replace cmd/glimpse/node.TestLocationsReachNoDataOfConfiguredStores Owns: oc.Owns(), =>
		Owns: oc.Owns(), Metadata: oc.Metadata(), StoreRaw: oc.StoreAs == "raw", PerTenant: perTenant, Limited: oc.IsLimited(),
		//mutate:replace cmd/glimpse/node.TestOnlySelectedImagesBecomeRawDisks MaxSize: int64(oc.RawMaxSize), =>
		//mutate:replace cmd/glimpse/node.TestOnlySelectedImagesBecomeRawDisks Owners: oc.RawOwners, =>
		//mutate:replace cmd/glimpse/node.TestOnlySelectedImagesBecomeRawDisks Visibilities: oc.RawVisibilities, =>
		//mutate:replace cmd/glimpse/node.TestOnlySelectedImagesBecomeRawDisks Tags: oc.RawTags =>
		RawRule: origin.RawRule{MaxSize: int64(oc.RawMaxSize), Owners: oc.RawOwners, Visibilities: oc.RawVisibilities, Tags: oc.RawTags},
	}, nil
}

// NewSecret contains changed credentials that are not in use yet. Its tests return dial.NoLogin after a refusal.
type NewSecret struct {
	Section        string // of the configuration
	TryNew, TryOld func(context.Context) error
	Use            func() error
}

// Renew updates valid running stores, and returns the credentials that need a trial first. The returned keys take
// effect only after a restart.
func (s *Stores) Renew(next config.Config) (restart []string, secrets []NewSecret, err error) {
	dirs := driver.Dirs{Data: s.Config.DataDir, Config: next.FilesDir()}
	var errs []error
	for _, st := range s.list {
		keys, ok := next.Stores[st.ID]
		if !ok {
			restart = append(restart, "stores."+st.ID)
			continue
		}
		running := st.Backend
		c, _ := open.Decode(st.ID, keys, dirs) // UpdateCredentials returns the error
		if d, ok := c.Driver.(driver.CredentialTester); ok {
			if tryNew, tryOld := d.PrepareCredentials(running); tryNew != nil {
				use := func() error { return d.UpdateCredentials(st.Backend) }
				secrets, running = append(secrets, NewSecret{"stores." + st.ID, tryNew, tryOld, use}), nil
			}
		}
		changed, err := open.UpdateCredentials(st.ID, running, s.Config.Stores[st.ID], keys, dirs)
		restart, errs = append(restart, changed...), append(errs, err)
	}
	for _, id := range slices.Sorted(maps.Keys(next.Stores)) {
		if _, ok := s.Config.Stores[id]; !ok {
			restart = append(restart, "stores."+id)
		}
	}
	return restart, secrets, errors.Join(errs...)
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
	return oc.IsNodeLocal() || oc.Traits().Clones && c.API.ShowImageDirectURL && !isInOtherZone(c, oc)
}

// isInOtherZone reports whether a store belongs to another zone than this node.
func isInOtherZone(c config.Config, oc open.Config) bool {
	return c.IsClustered() && oc.Zone != "" && oc.Zone != c.Node.Zone
}

// watchWrites gives a watch to each store that should take uploads. Call it before openFarStores, which copies the stores.
func (s *Stores) watchWrites() {
	isNear := zoneFilter(s.Config)
	for i, st := range s.list {
		if st.ReadOnly {
			continue
		}
		w := backends.NewWriteWatch(st.Backend, s.Log.With("store", st.ID))
		s.list[i].Writes = w
		usesItself := s.Config.Node.Role != "client" && (isNear == nil || isNear(st.Zone) || st.Unshared)
		s.Background(func(ctx context.Context) { w.Run(ctx, usesItself) })
	}
}
