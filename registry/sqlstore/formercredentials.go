package sqlstore

import "context"

// The first releases wrote the credentials of S3 and Swift into all locations. A Glance on the same database
// may need these credentials, so a database remembers that such a release has used it.

const credentialsSetting = "location_credentials"

// keepCredentials marks the database. Only a node creates the secret: without it, the schema is that of an interrupted Sync.
func (w *writer) keepCredentials() {
	if w.Row("SELECT 1 FROM glimpse_setting WHERE name = 'secret'") != nil {
		w.Exec(w.db.dialect.InsertIgnore()+" glimpse_setting (name, value) VALUES (?, 'true')", credentialsSetting)
	}
}

// KeepsCredentials reports whether new locations contain credentials, unless the configuration says otherwise.
func (db *Settings) KeepsCredentials(ctx context.Context) (bool, error) {
	value, err := db.GetSetting(ctx, credentialsSetting)
	return value == "true", err
}
