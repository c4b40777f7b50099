package capacity

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"time"

	"glimpse/registry/base/ask"
	"glimpse/registry/base/pause"
)

const (
	answerTime = probeTime + time.Second
	// A slow node repeats its verdict after each check. Without a repetition, the verdict ends after verdictTime.
	verdictTime = 3 * checkTime
	// maxTold nodes get a verdict at once.
	maxTold = 32
)

// Kinds of questions. Each answer is a number.
const (
	askRate     = "rate"    // the bytes per second that the node can deliver
	readFiller  = "read"    // the node reads filler from the sender
	noteVerdict = "verdict" // about the sender
)

type question struct {
	Kind    string        `json:"kind"`
	From    string        `json:"from"`
	Rate    float64       `json:"rate,omitempty"`    // that a probe must be able to fill
	MaxAge  time.Duration `json:"max_age,omitempty"` // of the measurement
	Verdict verdict       `json:"verdict,omitzero"`
}

// verdict is the result of a check.
type verdict struct {
	Slowdown float64 `json:"slowdown"`
	Epoch    uint32  `json:"epoch"` // a restart ends the verdict
	at       time.Time
}

var errQuestion = errors.New("capacity: the question is invalid")

func parseQuestion(text []byte) (q question, err error) {
	if json.Unmarshal(text, &q) != nil || q.Verdict.Slowdown > maxSlowdown {
		return q, errQuestion
	}
	return q, nil
}

// Answer answers the question of another node.
func (m *Monitor) Answer(ctx context.Context, text []byte) ([]byte, error) {
	q, err := parseQuestion(text)
	if err != nil {
		return nil, err
	}
	rate := 0.0
	switch q.Kind {
	case askRate:
		rate = m.measure(ctx, q).rate
		if m.reachesLimit(rate) {
			rate = min(rate, float64(m.cfg.Limit()))
		}
	case readFiller:
		err = m.cfg.Discard(ctx, q.From, text)
	case noteVerdict:
		m.note(q.From, q.Verdict)
	default:
		err = errQuestion
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(rate)
}

func (m *Monitor) ask(ctx context.Context, id string, q question) (rate float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	q.From = m.cfg.Members.Self().ID
	return ask.Node[float64](ctx, m.cfg.Ask, id, q)
}

func (m *Monitor) setOwnSlowdown(ctx context.Context, slowdown float64) {
	self, former := m.cfg.Members.Self(), m.ownSlowdown()
	if slowdown != former {
		m.cfg.Log.InfoContext(ctx, "this node has compared its rate of sending with that of other nodes", "slowdown", slowdown)
	}
	if max(slowdown, former) > 1 {
		m.note(self.ID, verdict{Slowdown: slowdown, Epoch: self.Epoch})
		pause.Wake(m.changed)
	}
}

// tellOthers sends each verdict about this node to all nodes, until ctx ends.
func (m *Monitor) tellOthers(ctx context.Context) {
	for pause.Until(ctx, m.changed) == nil {
		self := m.cfg.Members.Self()
		forEach(m.cfg.Members.Placement().Nodes(), maxTold, func(id string) bool {
			if id != self.ID { // see verdictTime for a lost message
				_, _ = m.ask(ctx, id, question{Kind: noteVerdict, Verdict: verdict{Slowdown: m.Slowdown(self.ID), Epoch: self.Epoch}})
			}
			return ctx.Err() != nil
		})
	}
}

func (m *Monitor) note(id string, v verdict) {
	v.at = time.Now()
	m.changeVerdicts(func(all map[string]verdict) { all[id] = v })
}

func (m *Monitor) forgetOldVerdicts() {
	members := m.cfg.Members.Placement()
	m.changeVerdicts(func(all map[string]verdict) {
		//mutate:delete TestVerdictEndsWithoutItsNode
		maps.DeleteFunc(all, func(id string, v verdict) bool {
			n, _ := members.Node(id)
			return n.Epoch > v.Epoch || time.Since(v.at) > verdictTime
		})
	})
}

func (m *Monitor) changeVerdicts(change func(map[string]verdict)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := maps.Clone(*m.slow.Load())
	change(all)
	m.slow.Store(&all)
}
