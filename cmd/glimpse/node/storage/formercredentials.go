package storage

import (
	"context"
	"maps"

	"glimpse/backends/open"
)

const credentialsKey = "location_credentials"

// storeKeys returns the configuration of a store. If the database has always had credentials in its locations, new
// locations get them too, unless the operator decides otherwise. A Glance on this database may need the credentials.
func (s *Stores) storeKeys(ctx context.Context, id string) (map[string]any, error) {
	keys := s.Config.Stores[id]
	kind, _ := keys["type"].(string)
	if !open.Traits(kind).FormerCredentials || keys[credentialsKey] != nil || s.DB == nil || s.looksOnly {
		return keys, nil
	}
	keeps, err := s.Saved.Remember(credentialsKey, func() (bool, error) { return s.DB.Settings.KeepsCredentials(ctx) })
	//mutate:replace cmd/glimpse/node.TestLocationsReachNoDataOfConfiguredStores !keeps => !keeps && false
	if err != nil || !keeps {
		return keys, err
	}
	s.Log.Info("new locations contain credentials, as in the version that this database has used before: "+
		"set location_credentials to false when no such node and no Glance needs them", "store", id)
	keys = maps.Clone(keys)
	keys[credentialsKey] = true
	return keys, nil
}
