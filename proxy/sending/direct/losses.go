package direct

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"glimpse/registry/base/advice"
)

const (
	// ProofBytes of a response need a packet of the full size on Ethernet, also in the small first records of TLS.
	ProofBytes = 2560
	// Each further loss doubles the pause. The pauses are short, because a try costs Nova only seconds.
	firstLossPause, maxLossDoublings = 30 * time.Second, 3
	// tryTime is the time in which the try after a pause has its result. No other client is sent the same way meanwhile.
	tryTime = 10 * time.Second
)

// losses has the clients of a path that connect, but don't get the data. Small packets work there, so an arrival proves nothing.
type losses struct {
	Clients map[netip.Addr]loss `json:"clients,omitempty"`
	InRow   []netip.Addr        `json:"in_row,omitempty"` // the clients with a loss since the last delivery
	All     loss                `json:"all,omitzero"`     // begins with maxMissers clients in a row
}

// loss is the pause after lost data.
type loss struct {
	Count int       `json:"count"`
	At    time.Time `json:"at"`
	tried time.Time
}

// isRecent ends by itself, because a network may have no client that can try the path without a risk.
func (l loss) isRecent() bool { return time.Since(l.At) < problemTime }

func (l loss) lasts() bool {
	return time.Since(l.At) < firstLossPause<<min(max(l.Count-1, 0), maxLossDoublings)
}

func (l loss) blocks() bool { return l.lasts() || l.isRecent() && time.Since(l.tried) < tryTime }

// next returns the pause after a further loss. Losses within a pause have the same cause.
func (l loss) next() loss {
	if l.lasts() {
		return l
	}
	return loss{Count: l.Count + 1, At: time.Now()}
}

func (l *losses) add(client netip.Addr) {
	remember(&l.Clients, client, l.Clients[client].next())
	if len(l.InRow) < maxMissers && !slices.Contains(l.InRow, client) {
		l.InRow = append(l.InRow, client)
	}
	//mutate:false TestLostDataWithdrawsTargetUntilDataArrives
	//mutate:true TestOneClientThatLosesDataWithdrawsNoTarget
	if len(l.InRow) >= maxMissers {
		l.All = l.All.next()
	}
}

// noteDelivery notes that large packets have reached the client. It reports whether that is news.
func (l *losses) noteDelivery(client netip.Addr) (changed bool) {
	_, hadLoss := l.Clients[client]
	changed = hadLoss || len(l.InRow) > 0
	delete(l.Clients, client)
	if l.All.Count > 0 { // the fault was common to all clients
		l.Clients = nil
	}
	l.InRow, l.All = nil, loss{}
	return changed
}

func (l *losses) noteTry(client netip.Addr) {
	if l.All.Count > 0 {
		l.All.tried = time.Now()
	}
	if own, ok := l.Clients[client]; ok {
		own.tried = time.Now()
		l.Clients[client] = own
	}
}

// restrict lowers the standing of the path for a client.
func (l *losses) restrict(s standing, client netip.Addr) standing {
	own := l.Clients[client]
	s.Missed = s.Missed || own.blocks()
	switch {
	case l.All.blocks():
		s.Reach = withdrawn
	//mutate:false TestLostDataWithdrawsTargetUntilDataArrives
	case l.All.isRecent() || own.isRecent():
		s.Reach = min(s.Reach, retryable)
	}
	return s
}

// LossRemedy is the remedy for a network that loses large packets.
const LossRemedy = "give the clients, the nodes and the network between them the same MTU, and let ICMP pass"

// problem returns "" without a recent loss.
func (l *losses) problem(network netip.Prefix) advice.Advice {
	maps.DeleteFunc(l.Clients, func(_ netip.Addr, own loss) bool { return !own.isRecent() })
	who := someOf(l.Clients)
	if l.All.isRecent() {
		who = network.String()
	} else if len(l.Clients) == 0 {
		return advice.Advice{}
	}
	cause := fmt.Sprintf("direct downloads to %s pause, because large packets get lost", who)
	return advice.Advice{Cause: cause, Remedy: LossRemedy + ". The node tries again by itself"}
}

// Delivery receives the bytes of a response that its client has acknowledged, and whether the further bytes are lost. A call
// without a loss is the last one, and takes a loss back.
type Delivery func(acknowledged int64, lost bool)

func (s *Service) deliveryOf(a *announcement) Delivery {
	return func(acknowledged int64, lost bool) {
		if !lost {
			s.cfg.Tally.Use()
		}
		t := &s.target
		t.lock()
		defer t.mu.Unlock()
		switch {
		case lost:
			t.lose(a)
		//mutate:replace TestSmallResponseEndsNoLoss acknowledged >= ProofBytes => true
		case acknowledged >= ProofBytes && a.path.Losses.noteDelivery(a.client):
			t.markChanged()
		}
	}
}

// lose notes a loss. Of the announcement, only its repetition still counts.
func (t *target) lose(a *announcement) {
	a.path.Losses.add(a.client)
	t.remove(a)
	t.add(&announcement{key: a.key, path: &path{}, at: time.Now(), arrived: true, missed: true, served: a.served || a.link})
	t.markChanged()
}

// HandshakeLost notes lost packets in the handshake of a client that connected at this time. It reports whether a reset
// makes this client repeat its request. All other clients keep their connection, because TCP may still recover.
func (s *Service) HandshakeLost(from netip.Addr, connected time.Time) (repeats bool) {
	t := &s.target
	t.lock()
	defer t.mu.Unlock()
	isAwaited := func(a *announcement, within time.Duration) bool {
		//mutate:true TestHandshakeCountsOnlyForAwaitedClient
		return a.path.Issuer != "" && !a.arrived && !a.refused && !a.at.After(connected) && connected.Sub(a.at) < within
	}
	i := slices.IndexFunc(t.announced, func(a *announcement) bool { return a.client == from && isAwaited(a, handshakeTime) })
	if i < 0 { // a client can have another address here than at the load balancer
		i = slices.IndexFunc(t.announced, func(a *announcement) bool { return !a.link && isAwaited(a, travelTime) })
	}
	if i < 0 {
		return false
	}
	a := t.announced[i]
	//mutate:delete TestLostDataWithdrawsTargetUntilDataArrives
	a.path.takeBackMiss(a)
	t.lose(a)
	//mutate:true TestLostHandshakeResetsOnlyClientsThatRepeat
	return a.repeats
}
