package sqlstore

import (
	"context"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

const (
	memberColumns = "SELECT id, image_id, member, can_share, status, created_at, updated_at FROM image_members"
	memberQuery   = memberColumns + " WHERE image_id = ? AND " + live
)

// Members returns the members of an image, the oldest first.
func (db *Images) Members(ctx context.Context, imageID string) ([]image.Member, error) {
	defer db.pool.Observe("members")()
	if registry.CheckText("id", imageID, engine.IDLength) != nil {
		return nil, nil
	}
	all, err := queryMembers(ctx, db.pool, memberQuery+" ORDER BY id", imageID)
	return all, db.pool.Wrap(ctx, "members", err)
}

// Member returns one member.
func (db *Images) Member(ctx context.Context, imageID, project string) (image.Member, error) {
	defer db.pool.Observe("member")()
	m, err := queryMember(ctx, db.pool, imageID, project)
	return m, db.pool.Wrap(ctx, "member", err)
}

func queryMember(ctx context.Context, q engine.Querier, imageID, project string) (image.Member, error) {
	none := image.Errorf(image.NotFound, "%s not found in the member list of the image %s.", project, imageID)
	if registry.CheckText("Member", project, 255) != nil || registry.CheckText("id", imageID, engine.IDLength) != nil {
		return image.Member{}, none
	}
	found, err := queryMembers(ctx, q, memberQuery+" AND member = ? ORDER BY id", imageID, project)
	if err != nil {
		return image.Member{}, err
	}
	if len(found) == 0 {
		return image.Member{}, none
	}
	return found[0], nil
}

func queryMembers(ctx context.Context, q engine.Querier, query string, args ...any) ([]image.Member, error) {
	return engine.QueryRows(ctx, q, func(c []engine.Cell) (m image.Member, err error) {
		m = image.Member{ID: c[0].Int(), ImageID: c[1].String, MemberID: c[2].String, CanShare: c[3].Bool(), Status: image.MemberStatus(c[4].String)}
		m.CreatedAt, m.UpdatedAt, err = rowTimes(c[5], c[6])
		return m, err
	}, query, args...)
}

// AddMember shares the image. A former member gets its old row: (image, member, deleted_at) is unique.
func (db *Images) AddMember(ctx context.Context, imageID, project string, limit int) (image.Member, error) {
	if err := registry.CheckText("Member", project, 255); err != nil {
		return image.Member{}, err
	}
	return db.changeMember(ctx, "add member", "create", imageID, func(w *writer, id string) (none image.Member, err error) {
		if members := w.countForQuota("image_members", id, limit); limit >= 0 && members >= limit {
			return none, image.Errorf(image.TooLarge, "The limit has been exceeded on the number of allowed image members for this image. Attempted: %d, Maximum: %d", members+1, limit)
		}
		switch _, err := queryMember(ctx, w, id, project); {
		case err == nil:
			return none, image.Errorf(image.Conflict, "The target member %s is already associated with image %s.", project, id)
		case image.KindOf(err) != image.NotFound:
			return none, err
		}
		// As a subquery of the UPDATE, this query would make MariaDB read the whole table.
		if former := w.Value("SELECT MAX(id) FROM image_members WHERE image_id = ? AND member = ? AND deleted = 1", id, project); former.Valid {
			w.Exec("UPDATE image_members SET deleted = 0, deleted_at = NULL, status = 'pending', can_share = 0, updated_at = ? WHERE id = ?", w.TimeText(), former.Int())
		} else {
			w.Exec("INSERT INTO image_members (image_id, member, can_share, status, created_at, updated_at, deleted) VALUES (?, ?, 0, 'pending', ?, ?, 0)", id, project, w.TimeText(), w.TimeText())
		}
		return queryMember(ctx, w, id, project)
	})
}

// SetMemberStatus stores the response of the other project.
func (db *Images) SetMemberStatus(ctx context.Context, imageID, project string, s image.MemberStatus) (image.Member, error) {
	if s != image.MemberPending && s != image.MemberAccepted && s != image.MemberRejected {
		return image.Member{}, image.Errorf(image.Invalid, "%q is not a status of a member.", s)
	}
	return db.changeMember(ctx, "set member", "update", imageID, func(w *writer, id string) (image.Member, error) {
		w.Exec("UPDATE image_members SET status = ?, updated_at = ? WHERE image_id = ? AND member = ? AND deleted = 0", string(s), w.TimeText(), id, project)
		return queryMember(ctx, w, id, project)
	})
}

// RemoveMember stops sharing the image with a project.
func (db *Images) RemoveMember(ctx context.Context, imageID, project string) error {
	_, err := db.changeMember(ctx, "remove member", "delete", imageID, func(w *writer, id string) (image.Member, error) {
		m, err := queryMember(ctx, w, id, project)
		if err == nil {
			w.Exec("UPDATE image_members SET deleted = 1, deleted_at = ?, updated_at = ? WHERE image_id = ? AND member = ? AND deleted = 0", w.TimeText(), w.TimeText(), id, project)
		}
		return m, err
	})
	return err
}

// changeMember calls fn while the image is locked. It increments the version, because caches must forget the record.
func (db *Images) changeMember(ctx context.Context, op, change, imageID string, fn func(w *writer, id string) (image.Member, error)) (m image.Member, err error) {
	err = db.write(ctx, op, func(w *writer) error {
		id, err := w.lockRow(imageID)
		if err != nil {
			return err
		}
		if m, err = fn(w, id); err != nil {
			return err
		}
		w.addEvents(db.config.Events.MemberChanged(change, m))
		w.incrementVersion(id)
		return nil
	})
	return m, err
}
