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

	"glimpse/proxy/reports/tally"
	"glimpse/registry/base/pause"
)

const (
	// maxAsked limits the nodes that are asked for a download. Up to this size, a zone spreads a storm exactly.
	maxAsked = 64
	// maxRounds limits how often they are asked. After maxDeclines, a new round is faster than further tries with old offers.
	maxRounds, maxDeclines = 24, 4
	// patience is the time for which a request waits until earlier clients have arrived or missed. Without waiting, the first
	// target that a client has reached would get the whole storm. The intervals are those of the questions meanwhile.
	patience, firstInterval, maxInterval = travelTime * 3 / 2, 5 * time.Millisecond, 50 * time.Millisecond
	// measureTime is the age up to which a request waits for a target that measures its link.
	measureTime = 2500 * time.Millisecond
	// A silent node is not asked for silenceTime, so that it delays few clients.
	silenceTime = 5 * time.Second
)

// nodeState records how often this node has chosen a target, and whether the target was silent. Service.mu guards it.
type nodeState struct {
	// A storm asks for many offers at once, and all would choose the same node. So among equal offers, the node with
	// the fewest choices since its offer wins.
	chosen, confirmed int
	silentUntil       time.Time
}

// candidate is a node that is asked for a download.
type candidate struct {
	Node
	state     *nodeState
	confirmed int // state.confirmed before the question
	answer    answer

	hasData bool         // see samples.hasMost
	tls     bool         // which listener the client would get
	needs   reach        // see question.Needs
	why     tally.Reason // why the node is no target, if it is none
}

// search is the search for the target of one download.
type search struct {
	*Service
	download Download
	network  Network
	question question

	begin        time.Time
	patientUntil time.Time
	awaited      string // the id of the best target, if it was busy
}

// findTarget returns a target that expects the client, or the reason why there is none.
func (s *Service) findTarget(ctx context.Context, d Download, network Network) (Target, tally.Reason) {
	sum := sha256.Sum256([]byte(d.Client.String() + " " + d.ImageID))
	q := question{Key: hex.EncodeToString(sum[:keyLength/2]), Network: network.Prefix, Client: d.Client, Data: d.Data, Link: d.Link}
	q.Repeats = Repeats(d.UserAgent) && !d.Link
	q.Image, q.Places = d.ImageID, s.planSamples(d)
	now := time.Now()
	one := search{Service: s, download: d, network: network, question: q, begin: now, patientUntil: now.Add(patience)}
	return one.run(ctx)
}

func (s *search) run(ctx context.Context) (Target, tally.Reason) {
	for round := range maxRounds {
		all, zoneExists := s.candidates(s.network.Zone, s.question.Key)
		if !zoneExists {
			return Target{}, unknownZone
		}
		s.collectAnswers(ctx, all)
		mayWait := round < maxRounds*2/3
		targets, why := s.selectTargets(all, s.download, s.network, s.isPatient() && mayWait)
		if len(targets) == 0 || ctx.Err() != nil {
			return Target{}, why
		}
		switch c := s.announce(ctx, targets, mayWait); {
		case c.answer.Declined:
			s.awaited = ""
		case c.answer.Ticket == "":
			s.awaited = c.ID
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
		return !c.answer.Pending && (c.ID != s.awaited || !c.answer.Plain.Busy && !c.answer.TLS.Busy && !c.answer.Measures)
	}
	backoff := pause.Backoff{First: firstInterval, Max: maxInterval}
	for asked := all; ; {
		s.question.Age = time.Since(s.begin)
		s.question.Waits = s.question.Age < measureTime
		var asking sync.WaitGroup
		for _, c := range asked {
			asking.Go(func() { s.askCandidate(ctx, c, s.question) })
		}
		asking.Wait()
		pending := slices.DeleteFunc(slices.Clone(asked), isFinal)
		if s.question.Waits && slices.ContainsFunc(pending, func(c *candidate) bool { return c.answer.Measures }) {
			s.patientUntil = time.Now().Add(patience)
		}
		switch {
		case isRepetition(asked):
			return
		case len(pending) > 0 && s.isPatient():
			if backoff.Wait(ctx) != nil {
				return
			}
			asked = pending
		case len(asked) < len(all): // the other offers are out of date
			asked = all
		default:
			return
		}
	}
}

// announce announces a download to the best target, and returns the last one that it has chosen. In a storm, the offers are out of
// date when they arrive. So a target declines if it is no longer the best one. Without mayWait, the last target can't decline.
func (s *search) announce(ctx context.Context, targets []*candidate, mayWait bool) *candidate {
	for _, c := range targets {
		c.hasData = c.answer.Samples.hasMost()
	}
	q := s.question
	q.Announce, q.Places = true, nil // needs no further samples
	q.Waits = q.Waits && mayWait && len(targets) > 1
	for try := 1; ; try++ {
		var c *candidate
		c, q.terms = s.takeBest(targets)
		//mutate:replace TestSimultaneousStormSpreadsExactly && !mayWait =>
		if try == maxDeclines && !mayWait {
			q.terms = terms{}
		}
		q.TLS, q.Needs, q.Waited = c.tls, c.needs, time.Since(cmp.Or(s.download.Began, s.begin))
		s.askCandidate(ctx, c, q)
		s.endChoice(c)
		if !c.answer.Declined || try == maxDeclines {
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
