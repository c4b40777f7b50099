package sqlstore

import "context"

// Releases up to 0.2.0 write the credentials of S3 and Swift into new locations. Their nodes and a Glance beside them
// may need these credentials, so a database remembers that such a release has used it.

const (
	// cleanLocationsVersion is the first version of the schema whose nodes leave the credentials out.
	cleanLocationsVersion = 16
	credentialsSetting    = "location_credentials"
)

func isBeforeCleanLocations(version int64) bool {
	return version > 0 && version < cleanLocationsVersion
}

// keepCredentials marks the database. Only a node creates the secret: without it, the schema is that of an interrupted Sync.
func (w *writer) keepCredentials() {
	if w.row("SELECT 1 FROM glimpse_setting WHERE name = 'secret'") != nil {
		w.exec(w.db.dialect.insertIgnore()+" glimpse_setting (name, value) VALUES (?, 'true')", credentialsSetting)
	}
}

// KeepsCredentials reports whether new locations contain credentials, unless the configuration says otherwise.
func (db *DB) KeepsCredentials(ctx context.Context) (bool, error) {
	value, err := db.GetSetting(ctx, credentialsSetting)
	return value == "true", err
}
