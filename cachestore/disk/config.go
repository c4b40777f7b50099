package disk

import (
	"cmp"
	"errors"
	"log/slog"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/gate"
)

// Errors in addition to those of package chunk.
var (
	// ErrMiss: the disk doesn't have the chunk, or can't read it.
	ErrMiss = errors.New("not on disk")
	// ErrClosed: the tier is closed.
	ErrClosed = errors.New("disk tier is closed")
	// ErrAbandoned: the kernel may read the data of this write until Stats.Abandoned is 0.
	ErrAbandoned = gate.ErrAbandoned
)

// Config configures a Tier.
type Config struct {
	Path     string         // directory that only this tier uses
	Size     int64          // see Limits
	MinFree  float64        // see Limits
	HighMark float64        // see Limits
	LowMark  float64        // see Limits
	FS       vfs.FS         // nil: the file system of the operating system
	Log      *slog.Logger   // nil: no log
	Geometry chunk.Geometry // zero: chunk.DefaultGeometry
}

func (c Config) withDefaults() Config {
	if c.FS == nil {
		c.FS = vfs.OS{}
	}
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	if c.Geometry == (chunk.Geometry{}) {
		c.Geometry = chunk.DefaultGeometry
	}
	return c
}
