package node

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cmd/glimpse/diagnosis"
	"glimpse/cmd/glimpse/status"
	"glimpse/proxy/origin"
	"glimpse/proxy/upstream"
	"glimpse/registry/pause"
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

	part, hanging atomic.Value // strings: why the node stands aside, and whose probe gets no answer
	asked, probed atomic.Value // times: the last question of a balancer or a node, and the start of the last probes
}

func load[T any](v *atomic.Value) T {
	value, _ := v.Load().(T)
	return value
}

func (a *aside) check() bool {
	a.asked.Store(time.Now())
	return load[string](&a.part) != ""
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
		for part := ""; pause.For(ctx, time.Second) == nil; n.aside.part.Store(part) {
			var answers []diagnosis.Testimony
			broken := n.brokenPart()
			if broken != "" || part != "" {
				answers = n.askWitnesses(ctx)
			}
			part = decision.Judge(broken, answers)
		}
	})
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
		if time.Since(load[time.Time](&a.asked)) > time.Minute {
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

// askWitnesses also counts the missed members, so that the majority is the same before and after a node has stopped.
func (n *Node) askWitnesses(ctx context.Context) []diagnosis.Testimony {
	ctx, cancel := context.WithTimeout(ctx, witnessTimeout)
	defer cancel()
	members := describeMembers(n.cluster.members.Placement())
	for _, m := range n.cluster.missedNodes() {
		members = append(members, m.Member)
	}
	members = slices.DeleteFunc(members, func(m status.Member) bool {
		return m.ID == n.id || m.Role == "client" || m.Zone != n.config.Node.Zone
	})
	answers := make([]diagnosis.Testimony, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		asking.Go(func() {
			if b, err := n.askNode(ctx, m.ID, witnessTopic, nil); err != nil || json.Unmarshal(b, &answers[i]) != nil {
				answers[i] = diagnosis.Testimony{}
			}
		})
	}
	asking.Wait()
	return answers
}
