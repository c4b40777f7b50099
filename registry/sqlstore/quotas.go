package sqlstore

import (
	"context"
	"errors"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

// storedBytes is the storage that an image i uses.
const storedBytes = "COALESCE(i.size, 0) * (SELECT COUNT(*) FROM image_locations l WHERE l.image_id = i.id AND l.status <> 'deleted')"

// copying reports whether an active image i is copied to further stores.
const copying = "EXISTS (SELECT 1 FROM image_properties p WHERE p.image_id = i.id AND p.name = 'os_glance_importing_to_stores' AND p.value <> '' AND p.deleted = 0)"

// ownedBy selects the images i of a project. As in Glance, deleted ones don't count, even if they have data.
func ownedBy(project string) engine.Clause {
	const exists = " AND i.status NOT IN ('killed', 'deleted', 'pending_delete')"
	if project == "" {
		return engine.Clause{SQL: "i.owner IS NULL" + exists}
	}
	return engine.Clause{SQL: "i.owner = ?" + exists, Args: []any{project}}
}

// Usage returns the storage of a project.
func (db *Images) Usage(ctx context.Context, project string) (u registry.Usage, err error) {
	defer db.pool.Observe("usage")()
	owned := ownedBy(project)
	err = db.pool.QueryRowContext(ctx, "SELECT COALESCE(SUM("+storedBytes+"), 0), COUNT(*),"+
		" COALESCE(SUM(CASE WHEN i.status IN ('uploading', 'importing') OR "+copying+" THEN COALESCE(i.size, 0) ELSE 0 END), 0),"+
		" COALESCE(SUM(CASE WHEN i.status IN ('saving', 'uploading', 'importing') OR "+copying+" THEN 1 ELSE 0 END), 0)"+
		" FROM images i WHERE "+owned.SQL, owned.Args...).Scan(&u.Stored, &u.Images, &u.Staged, &u.Uploading)
	return u, db.pool.Wrap(ctx, "usage", err)
}

// ReserveStorage reserves storage for a running upload.
func (db *Images) ReserveStorage(
	ctx context.Context, r registry.Reservation,
) (granted, free int64, ok bool, err error) {
	if err := errors.Join(registry.CheckText("Token", r.Token, 32), registry.CheckText("Project", r.Project, 255)); err != nil {
		return 0, 0, false, err
	}
	err = db.write(ctx, "reserve storage", func(w *writer) error {
		free = r.Quota - w.lockUsage(r.Project, r.Token) - r.Held
		granted = min(r.Max, free)
		if r.MayOvershoot && free >= 0 {
			granted = r.Max
		}
		if ok = granted >= r.Min; !ok {
			granted = 0
			return nil
		}
		w.Exec("INSERT INTO glimpse_reservation (token, project, bytes) VALUES (?, ?, ?)"+
			db.dialect.OnDuplicateKey("token", "bytes = ?"), r.Token, r.Project, r.Held+granted, r.Held+granted)
		return nil
	})
	if err != nil {
		return 0, 0, false, err
	}
	return granted, free, ok, nil
}

// lockUsage returns the bytes that a project uses, with its reservations except for that of one upload. Other
// transactions for this project wait until this one ends. On Galera, only a changed row makes them.
func (w *writer) lockUsage(project, except string) (used int64) {
	//mutate:delete TestConformance/mariadb/quotas
	w.Exec("INSERT INTO glimpse_quota (project, checks) VALUES (?, 1)"+w.db.dialect.OnDuplicateKey("project", "checks = glimpse_quota.checks + 1"), project)
	// The end of an upload replaces its reservation by a location. One statement sees exactly one of the two.
	owned := ownedBy(project)
	// A Galera server that aborts the transaction meanwhile returns NULL. Then the next statement gets the error.
	for range 2 {
		if sum := w.Value("SELECT (SELECT COALESCE(SUM("+storedBytes+"), 0) FROM images i WHERE i.size > 0 AND "+owned.SQL+")"+
			" + (SELECT COALESCE(SUM(r.bytes), 0) FROM glimpse_reservation r JOIN glimpse_uploads u ON u.token = r.token"+
			" WHERE r.project = ? AND r.token <> ? AND u.state NOT IN ('done', 'failed', 'clean'))", append(owned.Args, project, except)...).IntPtr(); sum != nil {
			return *sum
		}
	}
	w.Fail(errors.New("the usage of a project could not be calculated"))
	return 0
}

// endReservation removes the reservation of an upload that has ended.
func (w *writer) endReservation(token string) {
	w.Exec("DELETE FROM glimpse_reservation WHERE token = ?", token)
}
