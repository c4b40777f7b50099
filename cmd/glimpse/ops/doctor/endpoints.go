package doctor

import (
	"context"
	"slices"
	"time"

	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/registry/base/pause"
)

// restartTime is the time for which the doctor tries a failing endpoint again, so that a load balancer can restart.
const restartTime = 5 * time.Second

// checkEndpoints tries the way of the users.
func (n Node) checkEndpoints() Check {
	return Check{
		Name: "the endpoints in Keystone's catalog", Kind: diagnosis.EndpointFails, Remedy: "check the load balancer",
		Run: func(ctx context.Context, r *Report) error {
			began, all := time.Now(), n.ProbeEndpoints(ctx, true)
			for again := true; again && slices.ContainsFunc(all, diagnosis.Endpoint.Fails); {
				if err := pause.For(ctx, time.Second); err != nil {
					return err
				}
				all, again = n.ProbeEndpoints(ctx, false), time.Since(began) < restartTime
			}
			if len(all) == 0 {
				r.Skip("the way of the users: the node knows no Image endpoint in Keystone's catalog")
			}
			for _, e := range all {
				describeEndpoint(e, r)
			}
			return nil
		},
	}
}

func describeEndpoint(e diagnosis.Endpoint, r *Report) {
	for _, p := range e.Problems(0) {
		r.Add(p)
	}
	switch name := "the endpoint " + e.URL; {
	case !e.IsOwn:
		r.Skip(name + ", which has never led this node to the service: " + e.Fault)
	case e.OthersReach:
		r.Note("other nodes reach " + name + ", but this node does not, because " + e.Fault)
	case e.Fault == "" && !e.Expires.IsZero() && !e.WasTrusted:
		r.Skip("the CA of " + name + ": it is unknown to the system and to auth.keystone.cafile")
	case e.Fault == "":
		r.Pass(name)
	}
}
