package diagnosis

import "glimpse/backends"

// WriteProblems returns the problem of a store that takes no data, or soon will take none. The texts have no numbers, so that the
// status shows them once for all nodes.
func WriteProblems(id string, h backends.WriteHealth) []Problem {
	p := Problem{Kind: StoreFull, Subject: id, Remedy: "enlarge the store or its quota, or delete images"}
	switch {
	case h.Refusal == backends.RefusalFull:
		p.Cause = "the store " + id + " is full, and uploads to it get 413"
	case h.Refusal == backends.RefusalReadOnly:
		p.Kind, p.Cause = StoreReadOnly, "the store "+id+" is read-only, and uploads to it fail"
		p.Remedy = "repair its mount or its permissions, or set stores." + id + ".read_only"
	case h.Refusal == backends.RefusalUnknown:
		p.Kind, p.Cause = StoreUnavailable, "the store "+id+" answers reads but takes no data, so it may be full or read-only"
		p.Remedy = "repair it; glimpse store check shows the error"
	case h.Fails:
		p.Kind, p.Cause = StoreUnavailable, "uploads to the store "+id+" fail"
		p.Remedy = "check the store, and this node's mount, route and credentials; glimpse store check shows the error"
	case h.IsNearlyFull():
		p.Kind, p.Cause = StoreNearlyFull, "the store "+id+" is nearly full"
	default:
		return nil
	}
	return []Problem{p}
}
