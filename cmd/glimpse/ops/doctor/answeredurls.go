package doctor

import "context"

// checkAnsweredURLs finds a service that does not know its address behind the load balancer. Nova ignores the URLs in
// answers, so the result is only a note.
func (h *hypervisor) checkAnsweredURLs(ctx context.Context) (r Report) {
	address, _ := step(ctx, h.FindAnsweredAddress) // examine reports a failed request
	if h.MissesEndpoint(address) {
		r.Note("links and other URLs in the answers of " + h.Endpoint + " begin with " + address +
			"; if clients can't use this address, set api.public_endpoint on the nodes")
	}
	return r
}
