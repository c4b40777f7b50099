package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/vfs"
	"glimpse/registry/image"
	"glimpse/registry/offline"
	"glimpse/registry/sqlstore"
)

// savedFolder is the folder of package offline in data_dir.
const savedFolder = "saved-records"

// admissionPause is the time between two attempts to complete a start without the database.
const admissionPause = time.Second

// databasePatience is how long a node that can start from saved records waits for its database. The time suffices for
// a lookup with one silent name server.
const databasePatience = 8 * time.Second

// offlineStart is the state of a node that has started without its database. Node.db then opens no connection until awaitDatabase
// has made the checks of a usual start. So no part can write or delete before them.
type offlineStart struct {
	confirmed time.Time // the grace counts from this time
	admitted  atomic.Bool
	refused   chan error // receives the reason why the node must stop
}

// openSaved reads the saved records. Nodes on hypervisors get no invalidations, and the stores of a trial belong to the original.
func (n *Node) openSaved(context.Context) error {
	c := n.config
	dir := filepath.Join(c.DataDir, savedFolder)
	if !c.IsClustered() || c.Registry.Upstream != "" || c.Node.Zone == "" || c.Node.Role == "client" || c.Trial || c.Registry.OutageGrace == 0 {
		_ = os.RemoveAll(dir) // only frees space
		return nil
	}
	epoch, err := datadir.LastEpoch(c.DataDir)
	if err != nil {
		return err
	}
	n.saved = offline.Open(offline.Config{
		FS: vfs.OS{}, Dir: dir, NodeID: n.id, Epoch: epoch, Grace: c.Registry.MaxStaleness + c.Registry.OutageGrace, Log: n.log,
		Login: savedLogin(c), Lease: c.Registry.MaxStaleness,
	})
	return nil
}

func savedLogin(c config.Config) secret.Text {
	return c.Registry.URL + "\n" + c.API.MetadataEncryptionKey
}

// openDatabase opens the database and reads the settings of the cluster. Saved records within their grace replace a server that is away.
func (n *Node) openDatabase(ctx context.Context) (err error) {
	opening := ctx
	//mutate:false TestSiteDoesNotWaitForSilentNameServers
	if n.saved != nil && n.saved.IsWithinGrace() {
		var cancel context.CancelFunc
		opening, cancel = context.WithTimeout(ctx, databasePatience)
		defer cancel()
	}
	log := slog.New(attemptLog{n.log.Handler(), &n.wait})
	n.db, err = storage.OpenDB(opening, n.config, log, n.metrics.observeQuery, storage.EventTargets(n.config)...)
	//mutate:replace TestSiteDoesNotWaitForSilentNameServers ctx.Err() == nil => true
	if n.saved != nil && ctx.Err() == nil && isAway(err) {
		err = n.startOffline(ctx, err)
	}
	if err != nil {
		return err
	}
	n.onClose(func(context.Context) error { return n.db.Close() })
	n.settings, err = n.saved.Remember("cluster settings", func() (storage.ClusterSettings, error) { return n.prepareDatabase(ctx, n.db) })
	return err
}

func (n *Node) prepareDatabase(ctx context.Context, db *sqlstore.DB) (s storage.ClusterSettings, err error) {
	if err := db.Sync(ctx); err != nil {
		return s, err
	}
	if s, err = storage.LoadClusterSettings(ctx, db.Settings); err == nil && n.saved != nil {
		n.saved.SetDatabase(ctx, s.Secret)
	}
	return s, err
}

func (n *Node) startOffline(ctx context.Context, cause error) (err error) {
	age, ok := n.saved.StartOffline()
	if !ok {
		return cause
	}
	n.log.WarnContext(ctx, "the database does not answer: this node starts with the saved image records of its zone",
		"for_at_most", max(n.config.Registry.OutageGrace-age, 0), "error", cause)
	n.offline = &offlineStart{confirmed: time.Now().Add(-age), refused: make(chan error, 1)}
	n.db, err = storage.OpenHeldDB(ctx, n.config, n.log, n.metrics.observeQuery)
	return err
}

// databaseState is DB.Reachable, but a restart does not shorten the outage.
func (n *Node) databaseState() (reachable bool, since time.Time) {
	if n.offline != nil && !n.offline.admitted.Load() {
		return false, n.offline.confirmed
	}
	return n.db.Reachable()
}

// refusal returns nil, which blocks for ever, after a usual start.
func (o *offlineStart) refusal() <-chan error {
	if o == nil {
		return nil
	}
	return o.refused
}

// forDownloads returns the registry with the saved facts for an outage.
func (s *imageService) forDownloads() registry.Registry {
	return s.saved.WithFallback(s.registry, func() bool {
		reachable, _ := s.db.Reachable()
		return reachable
	})
}

// followDatabase keeps the saved records up to date, and completes a start without the database.
func (s *imageService) followDatabase(context.Context) error {
	if s.saved != nil {
		source := offline.Source{Database: s.db.Images.BulkReads(), Stores: s.storesOfZone, IsOwn: origin.IsWrittenFor, OnChange: s.records.Invalidate}
		source.IsLive = func() bool { return s.cluster.heartbeat.IsLive() }
		s.inBackground(func(ctx context.Context) { s.saved.Run(ctx, source) })
	}
	if s.offline != nil {
		s.inBackground(s.awaitDatabase)
	}
	return nil
}

func (s *imageService) storesOfZone() (ids []string) {
	for _, st := range s.imageStores.Known() {
		if st.Zone == s.config.Node.Zone {
			ids = append(ids, st.ID)
		}
	}
	return ids
}

// awaitDatabase outlasts what a running node outlasts, also a refused login. Other errors of a start stop the node.
func (s *imageService) awaitDatabase(ctx context.Context) {
	for warned := false; pause.For(ctx, admissionPause) == nil; {
		switch err := s.completeStart(ctx); {
		case err == nil:
			s.db.Admit(s.id)
			s.offline.admitted.Store(true)
			return
		case ctx.Err() != nil:
		case image.KindOf(err) != image.Unavailable:
			s.offline.refused <- fmt.Errorf("the database answers again, but this node can't use it: %w", err)
			return
		case !warned && (!sqlstore.IsAbsent(err) || registry.IsReadOnly(err)):
			warned = true
			s.log.WarnContext(ctx, "the database refuses this node, which continues with its saved records and tries again", "error", err)
		}
	}
}

// completeStart does what the start has left out, on connections of its own.
func (s *imageService) completeStart(ctx context.Context) error {
	var db *sqlstore.DB
	err := s.db.TryLogin(ctx, func() (err error) {
		db, err = storage.OpenDB(ctx, s.withCurrentLogin(), slog.New(slog.DiscardHandler), nil)
		return err
	})
	if err != nil {
		return err
	}
	defer db.Close()
	settings, err := s.prepareDatabase(ctx, db)
	if err != nil {
		return err
	}
	//mutate:false TestSiteStartsWithoutItsDatabase
	if !bytes.Equal(settings.Secret, s.settings.Secret) || settings.Geometry != s.settings.Geometry {
		return errors.New("it is another database than before the outage; check registry.url, and start the node again")
	}
	if err := db.Owners.Join(ctx, s.id); err != nil {
		return err
	}
	return s.caching.Enroll(ctx, db.Caches)
}
