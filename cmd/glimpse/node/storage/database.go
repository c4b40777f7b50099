package storage

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/proxy/reports/notifications"
	"glimpse/proxy/services/caching"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

// OpenDatabase opens the existing database of a configuration. Changes create events for the targets; see EventTargets.
func OpenDatabase(ctx context.Context, c config.Config, targets ...string) (*sqlstore.DB, error) {
	if err := RequireDatabase(c); err != nil {
		return nil, err
	}
	return OpenDB(ctx, c, slog.New(slog.DiscardHandler), nil, targets...)
}

// OpenNewDatabase is like OpenDatabase, but creates the file of an SQLite database.
func OpenNewDatabase(ctx context.Context, c config.Config) (*sqlstore.DB, error) {
	if c.Registry.Upstream != "" {
		return nil, errNoDatabase
	}
	return OpenDB(ctx, c, slog.New(slog.DiscardHandler), nil)
}

// errNoDatabase is the result of commands that need the records of the images.
var errNoDatabase = errors.New("registry.url is the address of an Image service, so this node has no database; use the commands of that service")

// RequireDatabase returns an error if the node of this configuration has no database, or has not created it yet.
func RequireDatabase(c config.Config) error {
	if c.Registry.Upstream != "" {
		return errNoDatabase
	}
	if path, ok := sqlstore.SQLitePath(c.Registry.URL.Reveal()); ok {
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("registry.url: the database %s does not exist: start the node first, select its configuration with --config, or run this command in the folder where the node was started", path)
		}
	}
	return nil
}

// OpenDB opens the database, and creates the file of an SQLite database. Changes create events for the targets.
func OpenDB(ctx context.Context, c config.Config, log *slog.Logger, observe func(string, time.Duration), targets ...string) (*sqlstore.DB, error) {
	if path, ok := sqlstore.SQLitePath(c.Registry.URL.Reveal()); ok {
		if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
			return nil, fmt.Errorf("registry: %w", err)
		}
	}
	return sqlstore.Open(ctx, databaseConfig(c, log, observe, targets))
}

// OpenHeldDB is OpenDB for a node that starts without its database server; see sqlstore.Config.Held.
func OpenHeldDB(ctx context.Context, c config.Config, log *slog.Logger, observe func(string, time.Duration)) (*sqlstore.DB, error) {
	held := databaseConfig(c, log, observe, EventTargets(c))
	held.Held = true
	return sqlstore.Open(ctx, held)
}

func databaseConfig(c config.Config, log *slog.Logger, observe func(string, time.Duration), targets []string) sqlstore.Config {
	var host sqlstore.Host
	host.ID, host.IsDeployment = datadir.HostID()
	return sqlstore.Config{
		Host: host,
		URL:  c.Registry.URL.Reveal(), MaxOpenConns: c.Registry.MaxOpenConns, AcceptSchema: c.Registry.AcceptSchema, Trial: c.Trial,
		//mutate:replace cmd/glimpse/node.TestEncryptionKeyHidesLocationsInDatabase c.API.MetadataEncryptionKey.Reveal() => ""
		EncryptionKey: c.API.MetadataEncryptionKey.Reveal(), Events: EventSource(c), EventTargets: targets, WarmCache: warmRules(c), Log: log, Observe: observe,
	}
}

const secretSetting = "secret"

// ClusterSettings are the same on all nodes of a cluster and never change.
type ClusterSettings struct {
	Secret   []byte
	Geometry chunk.Geometry
}

// LoadClusterSettings reads the settings from the database. The first node creates them.
func LoadClusterSettings(ctx context.Context, s registry.Settings) (ClusterSettings, error) {
	made := make([]byte, 32)
	if _, err := rand.Read(made); err != nil {
		return ClusterSettings{}, err
	}
	text, err := s.InitSetting(ctx, secretSetting, hex.EncodeToString(made))
	if err != nil {
		return ClusterSettings{}, err
	}
	secret, err := hex.DecodeString(text)
	if err != nil {
		return ClusterSettings{}, errors.New("registry: the cluster secret is damaged")
	}
	size, err := loadNumber(ctx, s, "chunk_size", chunk.DefaultGeometry.ChunkSize)
	if err != nil {
		return ClusterSettings{}, err
	}
	extent, err := loadNumber(ctx, s, "extent_chunks", int64(chunk.DefaultGeometry.ChunksPerExtent))
	return ClusterSettings{secret, chunk.Geometry{ChunkSize: size, ChunksPerExtent: int(extent)}}, err
}

func loadNumber(ctx context.Context, s registry.Settings, name string, first int64) (int64, error) {
	text, err := s.InitSetting(ctx, name, strconv.FormatInt(first, 10))
	if err != nil {
		return 0, err
	}
	v, err := strconv.ParseInt(text, 10, 64)
	if err != nil || v <= 0 {
		return 0, fmt.Errorf("registry: setting %s is damaged", name)
	}
	return v, nil
}

// warmRules returns a function that applies the rules of cache.warm to an image, or nil if there are none.
func warmRules(c config.Config) func(image.Image) []string {
	if len(c.Cache.Warm) == 0 {
		return nil
	}
	var rules []caching.Rule
	for _, r := range c.Cache.Warm {
		rules = append(rules, caching.Rule(r))
	}
	return func(m image.Image) []string { return caching.WarmZones(rules, m) }
}

// EventSource returns the source of events for the configuration.
func EventSource(c config.Config) notifications.Source {
	return notifications.Source{Disabled: c.Notifications.DisabledNotifications}
}

// EventTargets returns the names of the configured receivers of events.
func EventTargets(c config.Config) (names []string) {
	if c.Notifications.TransportURL != "" {
		names = append(names, (*notifications.RabbitMQ)(nil).Name())
	}
	if c.Notifications.WebhookURL != "" {
		names = append(names, (*notifications.Webhook)(nil).Name())
	}
	return names
}
