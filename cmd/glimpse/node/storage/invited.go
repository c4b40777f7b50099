package storage

import (
	"context"

	"glimpse/cmd/glimpse/config"
)

// RecordInvitation records who uses an invitation, and returns its first user. It adds Glimpse's tables, as a start does.
func RecordInvitation(ctx context.Context, c config.Config, serial, user string) (first string, err error) {
	db, err := OpenDatabase(ctx, c)
	if err != nil {
		return "", err
	}
	defer db.Close()
	//mutate:delete TestEachInvitationKeepsItsFirstUser
	if err := db.Sync(ctx); err != nil {
		return "", err
	}
	//mutate:replace TestEachInvitationKeepsItsFirstUser +serial =>
	//mutate:replace TestEachInvitationKeepsItsFirstUser +serial => +serial+user
	return db.Settings.InitSetting(ctx, "invitation:"+serial, user)
}
