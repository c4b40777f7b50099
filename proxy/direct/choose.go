package direct

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
	"sync"
	"time"

	"glimpse/proxy/tally"
	"glimpse/registry/pause"
)

const (
	// maxAsked limits the nodes that are asked for a download.
	maxAsked = 24
	// maxRounds limits how often they are asked, and maxDeclines how often an announcement is declined in each round.
	maxRounds, maxDeclines = 16, 12
	// patience is the time for which a request waits until earlier clients have arrived or missed. Without waiting, the first
	// target that a client has reached would get the whole storm. The intervals are those of the questions meanwhile.
	patience, firstInterval, maxInterval = travelTime * 3 / 2, 5 * time.Millisecond, 50 * time.Millisecond
	// A silent node is not asked for silenceTime, so that it delays few clients.
	silenceTime = 5 * time.Second
)

// nodeState records how often this node has chosen a target, and whether the target was silent. Service.mu guards it.
type nodeState struct {
	// A storm asks for many offers at once, and all would choose the same node. So a choice counts as load until the
	// node has confirmed it.
	chosen, confirmed int
	silentUntil       time.Time
}

// candidate is a node that is asked for a download.
type candidate struct {
	Node
	state     *nodeState
	confirmed int // state.confirmed before the question
	answer    answer

	supplies bool         // see isSupplying
	supply   int          // see supplyLoad
	tls      bool         // which listener the client would get
	needs    reach        // see question.Needs
	why      tally.Reason // why the node is no target, if it is none
}

// search is the search for the target of one download.
type search struct {
	*Service
	download Download
	network  Network
	question question
	copyLoad float64 // see planSamples

	begin        time.Time
	patientUntil time.Time
	awaited      string // the id of the best target, if it was busy
	// supply has the highest supplyLoad of each node. When the copies end, the clients that have caused them still count as load of
	// the other nodes, although they end too.
	supply map[string]int
}

// findTarget returns a target that expects the client, or the reason why there is none.
func (s *Service) findTarget(ctx context.Context, d Download, network Network) (Target, tally.Reason) {
	sum := sha256.Sum256([]byte(d.Client.String() + " " + d.ImageID))
	q := question{Key: hex.EncodeToString(sum[:keyLength/2]), Network: network.Prefix, Client: d.Client, Data: d.Data, Link: d.Link}
	q.Repeats = Repeats(d.UserAgent) && !d.Link
	now := time.Now()
	one := search{Service: s, download: d, network: network, question: q, begin: now, patientUntil: now.Add(patience), supply: map[string]int{}}
	one.question.Places, one.copyLoad = s.planSamples(d)
	return one.run(ctx)
}

func (s *search) run(ctx context.Context) (Target, tally.Reason) {
	for round := 0; round < maxRounds; {
		all, zoneExists := s.candidates(s.network.Zone, s.question.Key)
		if !zoneExists {
			return Target{}, unknownZone
		}
		s.collectAnswers(ctx, all)
		targets, why := s.selectTargets(all, s.download, s.network, s.isPatient() && round < maxRounds/2)
		if len(targets) == 0 || ctx.Err() != nil {
			return Target{}, why
		}
		switch c := s.announce(ctx, targets); {
		case c.supplies: // the choice counts as load meanwhile, so that the other targets get their share of the clients now
			_ = pause.For(ctx, supplyInterval(time.Since(s.begin))) // the next round notices the end of ctx
			s.endChoice(c)
			s.patientUntil = time.Now().Add(patience)
		case c.answer.Ticket == "":
			s.awaited, round = c.ID, round+1
		case c.tls:
			return Target{"https://" + c.answer.HTTPS, c.answer.Ticket}, tally.Reason{}
		default:
			return Target{"http://" + c.answer.HTTP, c.answer.Ticket}, tally.Reason{}
		}
	}
	return Target{}, noTarget
}

func (s *search) isPatient() bool {
	//mutate:false TestFirstStormSpreadsEvenly
	//mutate:true TestReachedTargetWithdrawsAfterMissesOfSeveralClients
	return time.Now().Before(s.patientUntil)
}

// collectAnswers asks the nodes until no answer is pending, and the awaited node is not busy. The targets don't wait themselves,
// because calls between nodes are limited.
func (s *search) collectAnswers(ctx context.Context, all []*candidate) {
	isFinal := func(c *candidate) bool {
		return !c.answer.Pending && (c.ID != s.awaited || !c.answer.Plain.Busy && !c.answer.TLS.Busy)
	}
	for asked, interval := all, firstInterval; ; {
		s.question.Age = time.Since(s.begin)
		var asking sync.WaitGroup
		for _, c := range asked {
			asking.Go(func() { s.askCandidate(ctx, c, s.question) })
		}
		asking.Wait()
		pending := slices.DeleteFunc(slices.Clone(asked), isFinal)
		switch {
		case isRepetition(asked):
			return
		case len(pending) > 0 && s.isPatient():
			if pause.For(ctx, interval) != nil {
				return
			}
			asked, interval = pending, min(2*interval, maxInterval)
		case len(asked) < len(all): // the other offers are out of date
			asked = all
		default:
			return
		}
	}
}

// announce announces a download to the best target, and returns the last one that it has chosen. A target that supplies the others
// is not asked, and stays chosen. In a storm, the offers are out of date when they arrive, and all nodes choose the same target. So
// a target declines if it has become busier than the next one.
func (s *search) announce(ctx context.Context, targets []*candidate) *candidate {
	for _, c := range targets {
		//mutate:delete TestOwnerOfDataGetsFewerClients
		s.supply[c.ID] = max(s.supply[c.ID], supplyLoad(c, targets, s.copyLoad))
		c.supply = s.supply[c.ID]
		//mutate:delete TestOwnerOfSmallImageSuppliesOtherTargetsFirst
		c.supplies = time.Since(s.begin) < supplyTime && isSupplying(c, targets)
	}
	q := s.question
	q.Announce, q.Places = true, nil // needs no further samples
	for try := 0; ; try++ {
		c, declineFrom := s.takeBest(targets)
		if c.supplies {
			return c
		}
		if try == maxDeclines {
			declineFrom = 0
		}
		q.TLS, q.Needs, q.DeclineFrom = c.tls, c.needs, declineFrom
		s.askCandidate(ctx, c, q)
		s.endChoice(c)
		if !c.answer.Declined || declineFrom == 0 {
			return c
		}
	}
}

// candidates returns the nodes for the clients of a zone. Among equal offers the first one wins, so each node begins
// the list with itself: else all nodes would send the first clients of a storm to the same target.
func (s *Service) candidates(zone, key string) (all []*candidate, zoneExists bool) {
	nodes := s.cfg.Nodes()
	slices.SortFunc(nodes, func(a, b Node) int { return strings.Compare(a.ID, b.ID) })
	self, _ := slices.BinarySearchFunc(nodes, s.cfg.Self, func(n Node, id string) int { return strings.Compare(n.ID, id) })
	s.mu.Lock()
	defer s.mu.Unlock()
	states := make(map[string]*nodeState, len(nodes)) // without the nodes that have left
	for _, n := range slices.Concat(nodes[self:], nodes[:self]) {
		state := cmp.Or(s.nodes[n.ID], &nodeState{})
		states[n.ID] = state
		zoneExists = zoneExists || n.Zone == zone
		if s.servesZone(n, zone) && !n.Unready && !time.Now().Before(state.silentUntil) {
			all = append(all, &candidate{Node: n, state: state})
		}
	}
	s.nodes = states
	if len(all) > maxAsked { // the key selects them, so that a repetition finds the target of the first attempt
		ranks := make(map[*candidate][]byte, len(all))
		for _, c := range all {
			//mutate:replace TestRepetitionIsServedInLargeCluster key + => s.cfg.Self +
			sum := sha256.Sum256([]byte(key + c.ID))
			ranks[c] = sum[:]
		}
		slices.SortFunc(all, func(a, b *candidate) int { return bytes.Compare(ranks[a], ranks[b]) })
		all = all[:maxAsked]
	}
	return all, zoneExists || zone == ""
}

// servesZone reports whether the clients of a zone, or of any zone if it is "", may get the node.
func (s *Service) servesZone(n Node, zone string) bool {
	return n.Zone == zone || zone == "" && (!n.Edge || n.Zone == s.cfg.Zone)
}

// askCandidate sets c.answer, which is empty if the node does not answer.
func (s *Service) askCandidate(ctx context.Context, c *candidate, q question) {
	s.mu.Lock()
	c.confirmed = c.state.confirmed
	s.mu.Unlock()
	var err error
	if c.answer, err = s.ask(ctx, c.ID, q); err == nil {
		return
	}
	c.answer = answer{}
	if ctx.Err() == nil {
		s.mu.Lock()
		c.state.silentUntil = time.Now().Add(silenceTime)
		s.mu.Unlock()
	}
}

// takeBest returns the least busy target, for which the caller calls endChoice. From a load of declineFrom, another target is
// better; 0: there is no other one.
func (s *Service) takeBest(targets []*candidate) (best *candidate, declineFrom int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	load := func(c *candidate) int { return c.answer.Load + c.supply + c.state.chosen - c.confirmed }
	targets = slices.SortedStableFunc(slices.Values(targets), func(a, b *candidate) int { return load(a) - load(b) })
	best = targets[0]
	best.state.chosen++
	if len(targets) > 1 {
		declineFrom = load(targets[1]) - best.supply + 1
	}
	return best, declineFrom
}

func (s *Service) endChoice(c *candidate) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.answer.Ticket != "" {
		c.state.confirmed++
	} else {
		c.state.chosen--
	}
}
