//go:build servers

package faults

import "glimpse/cmd/tests/systest/faulttest"

// addFilter leads the links of all nodes to the tested part through one filter.
func (c *sickCluster) addFilter() {
	c.filter = faulttest.NewRequestFilter(c.t, c.nodes[0].links[0].Listener.Addr().String())
	for _, n := range c.nodes {
		n.links[0].Redirect(c.filter.Address)
	}
}
