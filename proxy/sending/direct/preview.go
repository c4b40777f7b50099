package direct

import (
	"context"
	"slices"
	"strings"

	"glimpse/proxy/reports/tally"
	"glimpse/registry/base/ask"
)

// Preview says what would happen to a download of Nova. Its JSON form is a part of the API: fields may be added.
type Preview struct {
	Enabled bool   `json:"enabled"`          // api.direct_downloads has an entry
	Peer    string `json:"peer"`             // the address that has connected to this node
	Client  string `json:"client,omitempty"` // the address that a proxy names
	// Obstacle is the reason why no node gets the client.
	Obstacle *Obstacle       `json:"obstacle,omitempty"`
	Targets  []PreviewTarget `json:"targets,omitempty"`
}

// Obstacle is a reason against a redirect.
type Obstacle struct {
	Reason string `json:"reason"` // as in the metrics
	Text   string `json:"text"`   // cause and remedy
	Cause  string `json:"cause,omitempty"`
	Remedy string `json:"remedy,omitempty"`
}

// Parts returns the cause and the remedy. Nodes of earlier versions send only Text.
func (o Obstacle) Parts() (cause, remedy string) {
	if o.Cause == "" {
		o.Cause, o.Remedy, _ = strings.Cut(o.Text, ": ")
	}
	return o.Cause, o.Remedy
}

// Reasons of an Obstacle that need no repair in some installations.
const (
	NotProxied = "not_proxied"
	NoTarget   = "no_target"
)

// PreviewTarget is a node of the client's zone. It has either an endpoint or an obstacle.
type PreviewTarget struct {
	ID       string    `json:"id"`
	Name     string    `json:"name"`
	Endpoint string    `json:"endpoint,omitempty"`
	Obstacle *Obstacle `json:"obstacle,omitempty"`
	// Paused says that the node gets no downloads of this client now, because earlier ones have failed.
	Paused bool `json:"paused,omitempty"`
}

func newObstacle(why tally.Reason) *Obstacle {
	return &Obstacle{Reason: why.Name, Text: why.Remedy, Cause: why.Advice.Cause, Remedy: why.Advice.Remedy}
}

// Preview returns each node that could be the target of this client. It announces and counts nothing, so it neither confirms nor
// withdraws a target.
func (s *Service) Preview(ctx context.Context, d Download) Preview {
	p := Preview{Enabled: len(s.cfg.Networks) > 0, Peer: d.Proxy.String()}
	if d.Client.IsValid() {
		p.Client = d.Client.String()
	}
	if !p.Enabled {
		return p
	}
	d.UserAgent = glanceclient
	network, why := s.findNetwork(d)
	//mutate:false TestOnlyTrustedProxyNamesClient
	if why != (tally.Reason{}) {
		p.Obstacle = newObstacle(why)
		return p
	}
	nodes := slices.DeleteFunc(s.cfg.Nodes(), func(n Node) bool { return !s.servesZone(n, network.Zone) })
	if len(nodes) == 0 {
		p.Obstacle = newObstacle(unknownZone)
	}
	p.Targets, _ = ask.All(nodes, ask.AtOnce, func(n Node) (PreviewTarget, error) {
		return s.previewTarget(ctx, n, d, network), nil
	})
	return p
}

func (s *Service) previewTarget(ctx context.Context, n Node, d Download, network Network) PreviewTarget {
	// No download has this key, so the question takes the repetition of none.
	q := question{Key: strings.Repeat("0", keyLength), Network: network.Prefix, Client: d.Client}
	t, c := PreviewTarget{ID: n.ID, Name: n.Name}, &candidate{Node: n}
	c.answer, _ = s.ask(ctx, n.ID, q) // a node without an answer offers nothing
	switch c.tls, c.why = s.selectListener(c, d, network); {
	case c.isExcluded():
		t.Obstacle = newObstacle(c.why)
		return t
	case c.tls:
		t.Endpoint = "https://" + c.answer.HTTPS
	default:
		t.Endpoint = "http://" + c.answer.HTTP
	}
	st := c.standing()
	//mutate:replace TestPreviewShowsTrustOfEachTarget st.Reach <= doubted => false
	//mutate:replace TestPreviewShowsTrustOfEachTarget st.Refuses => false
	t.Paused = st.Reach <= doubted || st.Missed || st.Refuses
	return t
}
