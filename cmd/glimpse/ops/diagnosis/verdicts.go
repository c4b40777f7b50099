package diagnosis

import (
	"glimpse/backends"
	"glimpse/proxy/images/origin"
)

func folderProblem(v origin.Verdict) Problem {
	p := Problem{Kind: StoreUnavailable, Subject: v.Store, Remedy: "mount or repair the folder; the log has the reason"}
	p.Cause = "a folder of the store " + v.Store +
		" can't be used, and requests that need it get 503 unless another node reads it"
	if v.FolderFault != "" {
		p.Cause += " (" + v.FolderFault + ")"
	}
	return p
}

// verdictProblems returns the problems of a store, except folderProblem.
func (s State) verdictProblems(v origin.Verdict) (all []Problem) {
	p := Problem{Kind: StoreUnavailable, Subject: v.Store}
	switch {
	case v.HasNoFolder:
	case v.IsDown:
		p.Cause = "a server of the store " + v.Store + " does not answer"
		p.Remedy = "repair it; glimpse store check shows the error"
		p.Cause, p.Remedy = v.Fault.Refine(p.Cause, p.Remedy)
		all = append(all, p)
	case v.Reads != "":
		p.Cause, p.Remedy = v.Fault.Refine("reads of the store "+v.Store+" "+string(v.Reads),
			"check the store, and this node's mount, route and credentials; the log has the error")
		if v.Detoured {
			p.Cause += ", so other nodes read the store for this one"
		}
		if (v.Detoured || v.Reads == origin.Slow) && !v.Writes.Fails && !s.TransfersFail {
			p.Level = Attention
		}
		all = append(all, p)
	}
	for _, p := range WriteProblems(v.Store, v.Writes) { // an outage is one problem, although it also stops uploads
		if p.Kind != StoreUnavailable || !v.HasNoFolder && v.Reads == "" {
			all = append(all, p)
		}
	}
	for _, id := range v.Unreadable {
		cause, remedy := v.ImageFaults[id].Refine("the image "+id+" can't be read from "+v.Store,
			"repair its file or object, or delete the image; the log has the error")
		all = append(all, Problem{Kind: ImageUnreadable, Subject: id, Cause: cause, Remedy: remedy})
	}
	return all
}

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
		p.Cause, p.Remedy = h.Fault.Refine(p.Cause, p.Remedy)
	case h.IsNearlyFull():
		p.Kind, p.Cause = StoreNearlyFull, "the store "+id+" is nearly full"
	default:
		return nil
	}
	return []Problem{p}
}
