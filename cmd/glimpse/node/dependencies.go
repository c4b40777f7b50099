package node

import (
	"context"
	"time"

	"glimpse/backends"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/upstream"
	"glimpse/registry/base/dial"
	"glimpse/registry/base/pause"
)

// A node without requests asks Keystone after these times. With direct downloads, the clients of other nodes depend on the result.
const keystoneIdleTime, keystoneIdleTimeOfTarget = 30 * time.Second, 4 * time.Second

// watchKeystone lets the node notice without a request that the Keystone behind an authenticator fails or returns.
func (n *Node) watchKeystone(auth identity.Authenticator) {
	n.health.auth, n.endpoints = auth, n.watchEndpoints()
	idle := keystoneIdleTime
	if len(n.config.API.Rules.Networks) > 0 && n.config.Node.Role != "client" {
		idle = keystoneIdleTimeOfTarget
	}
	n.inBackground(func(ctx context.Context) {
		for upstream.KeystoneOf(auth) == nil {
			if pause.For(ctx, watchInterval) != nil {
				return
			}
		}
		upstream.KeystoneOf(auth).ShareAccountWith(n.countNodes)
		upstream.KeystoneOf(auth).LookUp(ctx)
		upstream.KeystoneOf(auth).WatchLogin(ctx, idle)
	})
}

// shareStoreAccounts tells the stores that log in to Keystone how many nodes use their accounts.
func (n *Node) shareStoreAccounts(context.Context) {
	for _, st := range n.stores.All() {
		if s, ok := backends.As[backends.AccountSharer](st.Backend); ok {
			s.ShareAccountWith(n.countNodes)
		}
	}
}

func (n *Node) countNodes() int {
	if n.cluster == nil {
		return 1
	}
	return n.cluster.members.NodeCount()
}

func (n *Node) keystoneCondition() identity.Condition {
	if k := upstream.KeystoneOf(n.health.auth); k != nil {
		return k.Condition()
	}
	return identity.Condition{}
}

// servesNewCallers reports whether the node can soon check an unknown token, and read an unknown record. Readiness says less:
// during the outage grace, a ready node serves only the tokens and records that it knows.
func (n *Node) servesNewCallers() bool {
	reachable, _ := n.health.database()
	k := n.keystoneCondition()
	//mutate:replace TestNodeWithoutDatabaseIsNoTarget reachable && => (reachable || true) &&
	//mutate:replace TestNodeWithoutKeystoneIsNoTarget k.Failure.Cause == "" => true
	return reachable && !n.db.IsSlow() && k.Failure.Cause == "" && !k.IsOverdue
}

// describeDependencies adds the faults of the database and of Keystone that the health checks leave out.
func (n *Node) describeDependencies(s *diagnosis.State) {
	k := n.keystoneCondition()
	if s.Keystone.Cause == "" { // in front of another Image service
		s.Keystone = k.Failure
	}
	s.KeystoneStarts = s.Keystone.Cause != "" && k.Failure.Cause == ""
	s.Dependencies = diagnosis.Dependencies{
		DatabaseFull: n.db.IsFull(), DatabaseSlow: n.db.IsSlow(), KeystoneSlow: k.IsSlow,
		WritesHang:       !s.DatabaseDown && (n.writes.hangs() || n.cluster != nil && n.cluster.heartbeat.Hangs()),
		UnconfirmedNames: dial.Unconfirmed(), RecordsAreGone: n.health.records.areGone.Load(),
	}
}
