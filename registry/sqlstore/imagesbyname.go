package sqlstore

import (
	"context"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

// NamedImage has the attributes that tell images with the same name apart.
type NamedImage struct {
	ID, Name, Status, Owner string
	Created                 string // in the format of the Image API
	Hidden                  bool
}

// ImagesWithName returns the images of all projects that have a name, also hidden ones. With restorable, it returns
// deleted images that wait for the removal of their data instead. MySQL ignores the case, accents and spaces at the end.
func (db *Images) ImagesWithName(ctx context.Context, name string, restorable bool) (list []NamedImage, err error) {
	defer db.pool.Observe("images with name")()
	const maxName = 255
	if name == "" || registry.CheckText("name", name, maxName) != nil { // no image has such a name
		return nil, nil
	}
	where := "+deleted = 0"
	if restorable {
		where = "deleted = 1 AND status = 'pending_delete'"
	}
	query := "SELECT id, name, status, owner, CAST(created_at AS CHAR), os_hidden FROM images WHERE name = ? AND " + where
	for c, err := range engine.ReadRows(ctx, db.pool, query, name) {
		if err != nil {
			return nil, db.pool.Wrap(ctx, "images with name", err)
		}
		created := c[4].String[:min(len(c[4].String), len(time.DateTime))]
		list = append(list, NamedImage{
			ID: c[0].String, Name: c[1].String, Status: c[2].String, Owner: c[3].String,
			Created: strings.Replace(created, " ", "T", 1) + "Z", Hidden: c[5].Bool(),
		})
	}
	return list, nil
}
