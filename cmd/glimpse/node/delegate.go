package node

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"

	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/registry"
	"glimpse/registry/delegate"
	"glimpse/registry/sqlstore"
)

// openDelegate lets a member of a cluster send its transactions to a node near the database, or run those of far nodes.
func (s *imageService) openDelegate(context.Context) error {
	c, cl := s.config, s.cluster
	if cl == nil || c.Node.Role == "client" {
		return nil
	}
	settings, err := transactionSettings(c, s.settings.Secret)
	if err != nil {
		return err
	}
	s.delegate = delegate.New(delegate.Config{
		Database: delegateDatabase{s.db, s.db.Uploads, s.db.Nodes},
		Self:     s.id, MayBeFar: c.Cluster.Profile == "wan" || c.Cluster.Edge, Version: s.program.version, Settings: settings,
		MaxQuestion: transport.MaxQuestion, Log: s.log,
		Epoch: func() uint32 { return cl.members.Self().Epoch },
		IsMember: func(id string) bool {
			n, ok := cl.members.Placement().Node(id)
			return ok && n.Role == placement.Member
		},
		Ask: func(ctx context.Context, n registry.NodeRow, question []byte) ([]byte, error) {
			return cl.ask(ctx, n.ID, transport.CallDelegate, question)
		},
	})
	s.inBackground(s.delegate.Run)
	return nil
}

// transactionSettings returns a digest of the keys that storage.OpenDB gives to transactions.
func transactionSettings(c config.Config, secret []byte) (string, error) {
	h := hmac.New(sha256.New, secret)
	//mutate:replace TestDelegateNeedsSameSettingsOfTransactions c.API.MetadataEncryptionKey.Reveal() => ""
	values := []any{storage.EventTargets(c), slices.Sorted(slices.Values(c.Notifications.DisabledNotifications)), c.API.MetadataEncryptionKey.Reveal()}
	for _, rule := range c.Cache.Warm {
		values = append(values, rule)
	}
	err := json.NewEncoder(h).Encode(values)
	return hex.EncodeToString(h.Sum(nil)), err
}

// delegateDatabase implements delegate.Database.
type delegateDatabase struct {
	*sqlstore.DB
	*sqlstore.Uploads
	*sqlstore.Nodes
}
