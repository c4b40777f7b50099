package storage

import (
	"glimpse/backends"
	"glimpse/backends/open"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
)

// storeDescription describes a store with a zone for other nodes. The database keeps it as JSON, so the names of the
// fields never change. It must contain no secret.
type storeDescription struct {
	Type        string
	Place       open.Place
	Weight      int
	ReadOnly    bool
	StoreRaw    bool
	RawRule     origin.RawRule
	Unshared    bool
	NoDiskCache bool
	Caps        backends.Caps
}

func describeStore(st origin.Store, place open.Place) storeDescription {
	return storeDescription{
		//mutate:replace TestRecordedStoreKeepsItsRestrictions st.ReadOnly => false
		Type: st.Type, Place: place, Weight: st.Weight, ReadOnly: st.ReadOnly, StoreRaw: st.StoreRaw, RawRule: st.RawRule,
		//mutate:replace TestRecordedStoreKeepsItsRestrictions st.Unshared => false
		//mutate:replace TestRecordedStoreKeepsItsRestrictions st.NoDiskCache => false
		Unshared: st.Unshared, NoDiskCache: st.NoDiskCache, Caps: st.Backend.Caps(),
	}
}

// describedRecord is a record with its parsed description.
type describedRecord struct {
	registry.StoreRecord
	storeDescription
}

// recordedStore returns the store that another node has described.
func (s *Stores) recordedStore(d describedRecord) *origin.Store {
	return s.far.wrap(&origin.Store{
		Former: d.Place.IsFormer(d.Type), FormerNames: d.Place.Former, FSID: newFSID(d.Type, d.Place),
		//mutate:replace TestStoresHaveTraitsOfTheirTypes Traits: open.Traits(d.Type), =>
		//mutate:replace TestRecordedStoreKeepsItsRestrictions d.ReadOnly => false
		ID: d.Store, Zone: d.Zone, Recorded: true, Type: d.Type, Traits: open.Traits(d.Type), Weight: d.Weight, ReadOnly: d.ReadOnly,
		//mutate:replace TestRecordedStoreKeepsItsRestrictions RawRule: d.RawRule, =>
		StoreRaw: d.StoreRaw, RawRule: d.RawRule, MemoryOnly: d.NoDiskCache, Unshared: d.Unshared, NoDiskCache: d.NoDiskCache,
		//mutate:replace TestRecordedStoreKeepsItsRestrictions open.HoldsCredentials(d.Type) => false
		Schemes: open.Schemes(d.Type), UserSchemes: open.UserSchemes(d.Type), Credentials: open.HoldsCredentials(d.Type),
		//mutate:replace TestRecordedStoreKeepsItsRestrictions Owns: d.Place.Owns(d.Type), =>
		Owns: d.Place.Owns(d.Type), Metadata: d.Place.Metadata(), PerTenant: d.Place.PerTenant, Backend: backends.Absent(d.Caps),
	})
}
