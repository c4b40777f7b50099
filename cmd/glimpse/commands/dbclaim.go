package commands

import (
	"context"
	"fmt"
	"io"

	"glimpse/cmd/glimpse/node/storage"
	"glimpse/registry/base/usertext"
	"glimpse/registry/sqlstore"
)

type dbClaim struct{ configFlags }

func (c dbClaim) Run(ctx context.Context, out io.Writer) error {
	return c.withSchema(ctx, storage.Writing, func(db *sqlstore.DB) error {
		// The list of owners is tied to the cluster secret, which a database lacks before its first node.
		if _, err := storage.LoadClusterSettings(ctx, db.Settings); err != nil {
			return fmt.Errorf("%w (run glimpse db sync to create Glimpse's tables)", err)
		}
		nodes, err := db.Owners.Claim(ctx)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "all nodes of this database may delete stored data now; %d could not before\n", nodes)
		return reportKeptKeys(ctx, out, db)
	})
}

// reportKeptKeys lists each key once. Only the token of the user who has deleted an image could delete its key.
func reportKeptKeys(ctx context.Context, out io.Writer, db *sqlstore.DB) error {
	keys, err := db.Deletions.KeptKeys(ctx)
	if err != nil || len(keys) == 0 {
		return err
	}
	fmt.Fprintln(out, "These encryption keys of deleted images have stayed in the key manager. "+
		"An image can name any key, so let a member of the project run: openstack secret delete KEY")
	for _, k := range keys {
		_, err := fmt.Fprintf(out, "key %s, image %s, project %s\n", k.KeyID, k.ImageID, usertext.Line(k.Project))
		if err != nil {
			return err
		}
		if err := db.Deletions.ForgetKeptKey(ctx, k); err != nil {
			return err
		}
	}
	return nil
}
