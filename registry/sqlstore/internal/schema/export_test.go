package schema

import (
	"testing"
	"time"

	"glimpse/bench/testenv"
)

// Tests that need a whole registry are in the package schema_test, because sqlstore imports this package.

const (
	NewSchemaHead = newSchemaHead
	IndexerLease  = indexerLease
)

var (
	CreateIndex        = (*Schema).createIndex
	DropTables         = (*Schema).dropTables
	FindMissingIndexes = (*Schema).findMissingIndexes
	TakeIndexerTurn    = (*Schema).takeIndexerTurn
	OwnIndexes         = ownIndexes
	KnownHeads         = knownHeads
)

func TestMain(m *testing.M) { testenv.Main(m) }

func (s *Schema) SetPauses(d time.Duration) { s.pauses = schemaPauses{retry: d, indexer: d} }
