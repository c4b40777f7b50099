package node

import (
	"context"
	"path/filepath"

	"glimpse/cmd/glimpse/config"
)

// IDFile returns the file with the id of the node.
func IDFile(dataDir string) string { return filepath.Join(dataDir, "node-id") }

// ReadID returns the id of the node, or "" if it has none yet.
func ReadID(dataDir string) (string, error) { return readNodeID(dataDir) }

// RecordInvitation records who uses an invitation, and returns its first user. It adds Glimpse's tables, as a start does.
func RecordInvitation(ctx context.Context, c config.Config, serial, user string) (first string, err error) {
	db, err := OpenDatabase(ctx, c)
	if err != nil {
		return "", err
	}
	defer db.Close()
	if err := db.Sync(ctx); err != nil {
		return "", err
	}
	return db.InitSetting(ctx, "invitation:"+serial, user)
}
