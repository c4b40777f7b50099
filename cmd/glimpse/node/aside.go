package node

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync/atomic"
	"time"

	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/cmd/glimpse/ops/status"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/upstream"
	"glimpse/registry/base/ask"
	"glimpse/registry/base/pause"
)

const (
	witnessTopic   = "witness"
	witnessTimeout = 2 * time.Second
	ownProbePause  = 2 * time.Second
	// hangingProbe is longer than a lookup whose first name server is silent.
	hangingProbe = 6 * time.Second
)

// aside answers /healthcheck?cluster; see diagnosis.Aside.
type aside struct {
	store         *origin.StoreProbe          // nil: the node uses no default store itself
	checkUpstream func(context.Context) error // nil: the node has a database

	stand         atomic.Value // a stand
	hanging       atomic.Value // a string: the part whose probe gets no answer
	asked, probed atomic.Value // times: the last question of a balancer or a node, and the start of the last probes
	// The times of the last checks by a balancer that has other servers, that reports none, that reports nothing,
	// and that got a 503.
	shared, single, untold, left atomic.Value
}

// stand is the last decision of the node.
type stand struct {
	part string // why the node stands aside; "": it does not
	// isAlone: the zone has no other member. The witnesses are then in other zones, perhaps behind other balancers.
	isAlone bool
	broken  int // other members with a fault
}

func load[T any](v *atomic.Value) T {
	value, _ := v.Load().(T)
	return value
}

func isRecent(at *atomic.Value) bool { return time.Since(load[time.Time](at)) <= time.Minute }

// check reports whether the node leaves all balancers.
func (a *aside) check() bool {
	a.asked.Store(time.Now())
	s := load[stand](&a.stand)
	return s.part != "" && !s.isAlone
}

// leavesBalancer decides for a node that is alone in its zone. Only the balancer knows whether it has other servers:
// the backends of several sites can check from one address. The other broken members may leave at the same moment, so
// the balancer needs one more server than these.
func (a *aside) leavesBalancer(otherServers int) bool {
	switch {
	case otherServers < 0:
		a.untold.Store(time.Now())
	case otherServers == 0:
		a.single.Store(time.Now())
	default:
		a.shared.Store(time.Now())
	}
	s := load[stand](&a.stand)
	//mutate:replace TestNodeAloneInZoneLeavesOnlyBalancerWithOtherNodes otherServers > s.broken => true
	leaves := s.part != "" && s.isAlone && otherServers > s.broken
	if leaves {
		a.left.Store(time.Now())
	}
	return leaves
}

// reason returns the part because of which the node has left a balancer, or "".
func (a *aside) reason() string {
	if s := load[stand](&a.stand); !s.isAlone || isRecent(&a.left) {
		return s.part
	}
	return ""
}

// watchOwnFaults leaves client nodes in service: they are no witnesses, so all of them could leave one load balancer.
func (n *Node) watchOwnFaults() {
	if n.cluster == nil || n.config.Node.Role == "client" {
		return
	}
	n.questions[witnessTopic] = func(context.Context, []byte) ([]byte, error) {
		return json.Marshal(diagnosis.Testimony{
			InService: !n.aside.check() && n.health.outOfService() == "", IsSound: n.brokenPart() == "",
			ProbeAge: time.Since(load[time.Time](&n.aside.probed)),
		})
	}
	n.inBackground(n.probeParts)
	n.inBackground(func(ctx context.Context) {
		var decision diagnosis.Aside
		for pause.For(ctx, time.Second) == nil {
			n.aside.stand.Store(n.aside.judge(ctx, &decision, n.brokenPart(), n))
		}
	})
}

// witnesses are the other members, as a Node reaches them.
type witnesses interface {
	possibleWitnesses() (members []status.Member, isAlone bool)
	askWitnesses(context.Context, []status.Member) []diagnosis.Testimony
}

// judge asks the witnesses also after the end of a fault, because a node without answers returns at once.
func (a *aside) judge(ctx context.Context, decision *diagnosis.Aside, broken string, others witnesses) (s stand) {
	var members []status.Member
	if broken != "" || load[stand](&a.stand).part != "" {
		members, s.isAlone = others.possibleWitnesses()
	}
	if s.isAlone && !isRecent(&a.shared) {
		members = nil // otherwise an outage would make all small sites ask each other, without any use
	}
	answers := others.askWitnesses(ctx, members)
	for _, t := range answers {
		if t != (diagnosis.Testimony{}) && !t.IsSound {
			s.broken++
		}
	}
	s.part = decision.Judge(broken, answers)
	return s
}

// cannotStepAside reports whether a balancer would keep this node after a fault, because its checks name no other
// server. checked is the time of the last such check.
func (n *Node) cannotStepAside(checked *atomic.Value) bool {
	members, isAlone := n.possibleWitnesses()
	return isAlone && len(members) > 0 && n.config.Node.Role != "client" &&
		isRecent(checked) && !isRecent(&n.aside.shared)
}

// brokenPart names a part that most requests need, and that the node can't use. "": there is none.
func (n *Node) brokenPart() string {
	reachable, _ := n.health.database()
	switch readOnly, _ := n.db.ReadOnly(); {
	case !reachable || readOnly:
		return cmp.Or(n.health.registry, "the database")
	case n.keystoneCondition().Failure.Cause != "":
		return "Keystone"
	case n.aside.store != nil && n.aside.store.Fails():
		return "its default store"
	}
	return load[string](&n.aside.hanging)
}

// probeParts finds faults without requests of clients, while somebody needs the result. The database has its own probe.
func (n *Node) probeParts(ctx context.Context) {
	a := &n.aside
	run := func(part string, probe func(context.Context)) {
		defer a.hanging.Store("")
		defer pause.Every(ctx, hangingProbe, func(context.Context) { a.hanging.Store(part) })()
		probe(ctx)
	}
	for pause.For(ctx, ownProbePause) == nil {
		if !isRecent(&a.asked) {
			continue
		}
		began := time.Now()
		if a.checkUpstream != nil {
			run(n.health.registry, func(ctx context.Context) { _ = a.checkUpstream(ctx) }) // see health.database
		}
		if k := upstream.KeystoneOf(n.health.auth); k != nil {
			run("Keystone", k.Probe)
		}
		if a.store != nil {
			run("its default store", a.store.Run)
		}
		a.probed.Store(began)
	}
}

// possibleWitnesses returns the other members of the zone, or of all zones if the node is alone in its zone. They
// include the missed members, so that the majority is the same before and after a node has stopped.
func (n *Node) possibleWitnesses() (members []status.Member, isAlone bool) {
	members = describeMembers(n.cluster.members.Placement())
	for _, m := range n.cluster.missedNodes() {
		members = append(members, m.Member)
	}
	members = slices.DeleteFunc(members, func(m status.Member) bool { return m.ID == n.id || m.Role == "client" })
	near := slices.DeleteFunc(slices.Clone(members), func(m status.Member) bool { return m.Zone != n.config.Node.Zone })
	if len(near) > 0 {
		return near, false
	}
	return members, true
}

func (n *Node) askWitnesses(ctx context.Context, members []status.Member) []diagnosis.Testimony {
	ctx, cancel := context.WithTimeout(ctx, witnessTimeout)
	defer cancel()
	answers, _ := ask.All(members, ask.AtOnce, func(m status.Member) (diagnosis.Testimony, error) {
		return ask.Node[diagnosis.Testimony](ctx, n.about(witnessTopic), m.ID, json.RawMessage(nil))
	})
	return answers
}
