package diagnosis

import "time"

const (
	// A decision needs agreeTime, so that a bad second of the node or of a witness changes nothing.
	agreeTime = 4 * time.Second
	calmTime  = 10 * time.Second // without a fault, before the node returns
)

// Testimony is a node's report to a broken member. Silent nodes have the zero value.
type Testimony struct {
	InService bool `json:"in_service"`
	IsSound   bool `json:"sound"`
	// ProbeAge is the time since the start of the last finished probes.
	ProbeAge time.Duration `json:"probe_age"`
}

// Aside decides whether a node asks load balancers for no requests. A node that has stepped aside is no witness,
// so the last node of a zone always stays. A node that is alone in its zone asks the members of all zones, and leaves
// only a balancer that reports other servers.
type Aside struct {
	part                         string
	lastFault, since, lastAgreed time.Time
}

// Judge takes the part that the node can't use, or "", and the answers of all other members that it asks.
// It returns the part because of which the node stands aside, or "".
func (a *Aside) Judge(broken string, others []Testimony) string {
	now, serving, sound, probed := time.Now(), 0, 0, 0
	for _, t := range others {
		if !t.InService {
			continue
		}
		if serving++; t.IsSound {
			// Without a new probe, an idle node knows nothing about an outage that concerns all nodes.
			if sound++; t.ProbeAge < now.Sub(a.since) {
				probed++
			}
		}
	}
	agree := 2*sound > len(others)
	if agree {
		a.lastAgreed = now
	}
	if broken != "" {
		a.lastFault = now
	}
	switch {
	case !agree || broken == "":
		a.since = time.Time{}
	case a.since.IsZero():
		a.since = now
	//mutate:replace TestNodeStepsAsideOnlyWithWitnesses 2*probed > len(others) => probed >= 0
	case now.Sub(a.since) >= agreeTime && 2*probed > len(others):
		a.part = broken
	}
	//mutate:replace TestNodeStepsAsideOnlyWithWitnesses serving == 0 => serving < 0
	if serving == 0 || now.Sub(a.lastAgreed) >= agreeTime || now.Sub(a.lastFault) >= calmTime {
		a.part = ""
	}
	return a.part
}
