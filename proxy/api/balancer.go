package api

import (
	"fmt"
	"strings"
)

// serverStateHeader is what HAProxy adds to its checks with "http-check send-state", for example
// "UP 2/3; name=glimpse/n1; node=lb; weight=1/3; scur=0/0; qcur=0".
const serverStateHeader = "X-Haproxy-Server-State"

// countOtherServers returns how many other servers the checking load balancer can use, or -1 if it does not say so.
// The header has the weight of this server, and the sum for all usable servers of the backend. So the count assumes
// equal weights, but it is 0 exactly if the balancer has no other server.
func countOtherServers(state string) int {
	_, weights, _ := strings.Cut(state, "; weight=")
	var own, usable uint16
	if _, err := fmt.Sscanf(weights, "%d/%d", &own, &usable); err != nil {
		return -1
	}
	others, weight := int(usable), max(int(own), 1)
	if !strings.HasPrefix(state, "DOWN") {
		others = max(others-int(own), 0)
	}
	return (others + weight - 1) / weight
}

// standsAside reports whether this node asks the sender of a health check for no requests.
func (r *request) standsAside() bool {
	c := &r.server.cfg
	if !r.http.QueryArgs().Has("cluster") {
		return false
	}
	leaves := c.LeavesBalancer != nil && c.LeavesBalancer(countOtherServers(r.header(serverStateHeader)))
	return c.StandsAside != nil && c.StandsAside() || leaves
}
