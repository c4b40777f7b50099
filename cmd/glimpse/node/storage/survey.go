package storage

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/services/consistency"
	"glimpse/registry"
	"glimpse/registry/sqlstore"
)

// Survey is consistency.Survey for a running node.
func (a *Admin) Survey(ctx context.Context) (consistency.Places, error) {
	return consistency.Survey{Registry: a.DB.Inventory, Stores: a.Stores(), IsNear: a.Resolver.IsNear}.Run(ctx)
}

// SurveyAlone is consistency.Survey without a node. It changes nothing, and needs only the tables of Glance.
func SurveyAlone(ctx context.Context, c config.Config, db *sqlstore.DB) (_ consistency.Places, err error) {
	var parts closers
	defer func() { err = errors.Join(err, parts.close(ctx)) }()
	s := newStores(newCommand(c, slog.New(slog.DiscardHandler), &parts))
	s.DB, s.looksOnly = db, true
	isNear, configs := zoneFilter(c), diagnosis.DecodeStores(c)
	for _, id := range slices.Sorted(maps.Keys(configs)) {
		st, err := s.openStore(ctx, id)
		if err != nil || isNear != nil && !isNear(st.Zone) { // the test of the store reports the error
			description := storeDescription{Type: configs[id].Type, Place: configs[id].Place()}
			st = *s.recordedStore(describedRecord{registry.StoreRecord{Store: id, Zone: configs[id].Zone}, description})
		}
		s.list = append(s.list, st)
	}
	if s.index, err = origin.NewStores(s.list, c.DefaultStore, c.API.SingleStore); err != nil {
		return consistency.Places{}, err
	}
	s.learnFSIDs(ctx)
	_ = s.openDirectory(ctx) // before the first start, the table is missing
	return consistency.Survey{Registry: db.Inventory, Stores: s.index}.Run(ctx)
}
