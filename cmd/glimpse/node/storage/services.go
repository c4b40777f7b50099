package storage

import (
	"context"
	"log/slog"
	"runtime"

	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
)

// OpenOrigin returns the reader of the stores, which the caller closes. OpenOrigin sets the fields that are the same for nodes
// and commands, so c contains only the differences:
//
//   - A node reads records through its cache, asks its cluster, reports missing data to its auditor, and has a log.
//   - A command reads the database itself.
func (s *Stores) OpenOrigin(c origin.Config) *origin.Parts {
	c.Stores, c.NodeID = s.index, s.NodeID
	c.Near, c.Clustered = zoneFilter(s.Config), s.Config.IsClustered()
	c.Secret, c.Geometry = s.Settings.Secret, s.Settings.Geometry
	//mutate:replace cmd/glimpse/node.TestCacheShareSelectsImagesWithCommonData s.Config.Cache.Share => "verified"
	c.Share = s.Config.Cache.Share
	if s.DB != nil {
		c.Locations = s.DB.Inventory
	}
	s.source.Store(origin.New(c))
	return s.source.Load()
}

// health returns nil before OpenOrigin.
func (s *Stores) health() *origin.Health {
	if parts := s.source.Load(); parts != nil {
		return parts.Health
	}
	return nil
}

// OpenOperations follows OpenOrigin, and completes c in the same way. Only a node has a cache, hashing in the background,
// quotas, certificates of signed images, delayed deletion and TempDir.
func (s *Stores) OpenOperations(c operations.Config) (*operations.Set, *Admin, error) {
	api := s.Config.API
	c.Resolver, c.Reader = s.source.Load().Resolver, s.source.Load().Reader
	c.Stores, c.NodeID, c.Geometry = s.index, s.NodeID, s.Settings.Geometry
	//mutate:replace cmd/glimpse/node.TestConfiguredChecksApplyToUploads api.HashingAlgorithm => "sha512"
	c.Limits, c.HashAlgo = api.ImageLimits(), api.HashingAlgorithm
	//mutate:replace cmd/glimpse/node.TestConfiguredChecksApplyToUploads api.RequireImageFormatMatch => false
	c.RequireFormatMatch, c.IgnoredGPTChecks = api.RequireImageFormatMatch, api.GPTSafetyChecksNonfatal
	//mutate:delete cmd/glimpse/node.TestHypervisorCopiesWithoutReadingAStore
	c.CopyThroughCache = s.Config.Node.Role == "client" && !s.isCommand
	if s.far != nil {
		c.OpenRemote = s.far.OpenCopy
	}
	set, err := operations.New(c)
	if err != nil {
		return nil, nil, err
	}
	a := &Admin{
		Uploader: set.Uploader, Copier: set.Copier, Deleter: set.Deleter,
		Resolver: c.Resolver, Reader: c.Reader, DB: s.DB, owner: s,
	}
	if s.far != nil {
		s.far.admin = a
	}
	if s.Config.Node.Role != "client" {
		s.Background(a.answerCommands)
	}
	if s.DB != nil {
		s.Background(func(ctx context.Context) { set.Deleter.RunDeletionSeries(ctx, s.DB.Keeping) })
	}
	return set, a, nil
}

// openForCommand opens both services without the parts of a node. leftData receives only the errors that the operations
// log. These errors name data that stays in its store, and no result of a command shows such data.
func (s *Stores) openForCommand(leftData *slog.Logger) (*Admin, error) {
	source := s.OpenOrigin(origin.Config{Registry: s.DB.Registry, Images: s.DB.Images})
	s.OnClose(source.Close)
	source.Reader.SetBuffers(origin.NewCommandMemory(s.Settings.Geometry.ChunkSize))
	//mutate:replace cmd/glimpse/commands.TestCommandsWarnOfDataThatStaysInItsStore leftData.Handler() => slog.DiscardHandler
	log := slog.New(onlyErrors{leftData.Handler()})
	c := operations.Config{HashLimit: hashing.NewLimit(runtime.GOMAXPROCS(0)), Log: log}
	c.Registry = s.DB.WithKeptImages()
	withKept, _, err := s.OpenOperations(c)
	if err != nil {
		return nil, err
	}
	c.Registry = s.DB.Registry
	_, a, err := s.OpenOperations(c)
	if err == nil {
		a.withKept = withKept
	}
	return a, err
}

// onlyErrors drops the records below the level Error.
type onlyErrors struct{ slog.Handler }

func (h onlyErrors) Enabled(ctx context.Context, level slog.Level) bool {
	//mutate:true TestOperationsOfCommandsLogOnlyErrors
	return level >= slog.LevelError && h.Handler.Enabled(ctx, level)
}

func (h onlyErrors) WithAttrs(attrs []slog.Attr) slog.Handler {
	return onlyErrors{h.Handler.WithAttrs(attrs)}
}

func (h onlyErrors) WithGroup(name string) slog.Handler { return onlyErrors{h.Handler.WithGroup(name)} }
