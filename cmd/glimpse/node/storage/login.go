package storage

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"glimpse/cmd/glimpse/config"
)

const loginTime = 20 * time.Second

// CheckLogin returns an error unless the login in a configuration leads to the database with these settings. Behind a proxy,
// another user can reach another database at the same address.
func CheckLogin(ctx context.Context, c config.Config, known ClusterSettings) error {
	ctx, cancel := context.WithTimeout(ctx, loginTime)
	defer cancel()
	db, err := OpenDB(ctx, c, slog.New(slog.DiscardHandler), nil)
	if err != nil {
		return fmt.Errorf("registry.url: the new login does not work: %w", err)
	}
	defer db.Close()
	secret, err := db.Settings.GetSetting(ctx, secretSetting)
	if err != nil {
		return fmt.Errorf("registry.url: the new login can't read the tables: %w", err)
	}
	//mutate:false cmd/glimpse/node.TestReloadAppliesNewLoginOfDatabase
	if secret != hex.EncodeToString(known.Secret) {
		return errors.New("registry.url: the new login leads to another database")
	}
	return nil
}
