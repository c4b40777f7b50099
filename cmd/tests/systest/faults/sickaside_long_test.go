//go:build long

package faults

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"glimpse/bench/testkit"
)

// No client sends a request, so only the probes of the nodes find the fault and its end.
func TestNodeWithoutItsDefaultStoreStepsAside(t *testing.T) {
	var running errgroup.Group
	for _, part := range sickParts {
		if part.isStore && part.name != "http" {
			running.Go(func() error {
				t.Run(part.name, func(t *testing.T) {
					newSickCluster(t, sickCell{part: part, mode: withDatabase}, nil).checkSteppingAside()
				})
				return nil
			})
		}
	}
	testkit.Must(t, running.Wait())
}

func (c *sickCluster) checkSteppingAside() {
	c.sets = append(c.sets, "default_store=tested")
	c.start()
	await := func(when string, want ...string) {
		began := time.Now()
		c.eventually(when, func() error {
			var aside []string
			for _, n := range c.nodes {
				if _, err := n.Call(c.t.Context(), "", "GET", "/healthcheck?cluster", nil); err != nil {
					aside = append(aside, n.Name)
				}
			}
			if !slices.Equal(aside, want) {
				return fmt.Errorf("%q stand aside, want %q", aside, want)
			}
			return nil
		})
		c.t.Logf("%s: %.0f s", when, time.Since(began).Seconds())
	}
	await("at the start")
	setFault(refusing, c.nodes[2])
	await("the store refuses one node", "n3")
	setFault(sickFault{}, c.nodes[2])
	await("after the repair")
	setFault(silent, c.nodes[0])
	await("the store is silent for one node", "n1")
	setFault(silent, c.nodes...)
	await("the store is silent for all nodes")
	setFault(sickFault{}, c.nodes...)
}
