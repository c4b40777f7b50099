package direct

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"glimpse/registry/base/ask"
)

// Offer describes how clients can download from a node now. The zero value offers nothing.
type Offer struct {
	Auth  string `json:"auth"`            // how the node checks callers
	HTTP  string `json:"http,omitempty"`  // host:port
	HTTPS string `json:"https,omitempty"` // host:port, for which the certificate of the node is valid
	Load  int    `json:"load"`            // downloads that run or are about to begin

	// Issuer is equal for all certificates that a client must judge alike. It is "" if the node has no certificate.
	Issuer string `json:"issuer,omitempty"`
	// Trusted says that the node has a reason to believe that all programs of the cloud trust its certificate.
	Trusted bool `json:"trusted,omitempty"`
}

// question asks a node for its offer, or announces a download to it.
type question struct {
	// Key is equal for a request and its repetitions.
	Key     string       `json:"ticket"`
	Network netip.Prefix `json:"network"`
	Client  netip.Addr   `json:"client"`
	Image   string       `json:"image,omitempty"`
	Data    Data         `json:"data,omitzero"`
	Link    bool         `json:"link,omitempty"`    // see Download.Link
	Repeats bool         `json:"repeats,omitempty"` // see the function Repeats
	// Places are the offsets in Data for the samples of the answer.
	Places []int64 `json:"places,omitempty"`
	// Age is the time since the request has come.
	Age time.Duration `json:"age,omitempty"`
	// Waited also has the time before the search, such as that for the database. Only announcements have it.
	Waited time.Duration `json:"waited,omitempty"`
	// Waits says that the request can wait while the node measures its link.
	Waits bool `json:"waits,omitempty"`

	Announce bool  `json:"announce,omitempty"` // the client will be redirected to the node, if the answer has a ticket
	TLS      bool  `json:"tls,omitempty"`
	Needs    reach `json:"needs,omitempty"` // the lowest reach that is good enough for this client
	terms

	// Retry is no question about a download: see Service.Retry.
	Retry bool `json:"retry,omitempty"`
}

func (q question) isValid() bool {
	isOutside := func(off int64) bool { return off < 0 || off >= q.Data.Size }
	//mutate:replace TestQuestionWithWrongPlacesIsRefused ContainsFunc(q.Places, => ContainsFunc(q.Places[:0],
	return len(q.Key) == keyLength && len(q.Places) <= sampleCount && !slices.ContainsFunc(q.Places, isOutside)
}

// answer is the answer to a question.
type answer struct {
	Offer
	Learns  bool     `json:"learns,omitempty"` // always true; the last release takes no other node as a target
	Aside   bool     `json:"aside,omitempty"`  // the node has stepped aside
	Plain   standing `json:"plain"`
	TLS     standing `json:"tls"`
	Samples samples  `json:"samples,omitzero"`
	First   bool     `json:"first,omitempty"` // the node has no other client for the image
	// Slowdown is the factor by which the node is slower than the usual one.
	Slowdown float64 `json:"slowdown,omitempty"`
	// Measures says that the node takes no second client before it has measured its link.
	Measures bool `json:"measures,omitempty"`
	// Repetition is above 0 if a download with this key has not arrived, so that this request may be its repetition.
	Repetition int `json:"missed,omitempty"`
	// Pending says that an earlier download with this key is still on its way.
	Pending bool `json:"pending,omitempty"`

	Ticket   string `json:"arrival,omitempty"`  // the node has taken the announcement
	Declined bool   `json:"declined,omitempty"` // the node has not taken it, because of the terms
}

// standing describes one listener of a node, for the client of a question.
type standing struct {
	Reach   reach `json:"reach"`
	Busy    bool  `json:"busy,omitempty"`    // the node takes one announcement at a time, and has one
	Doubts  int   `json:"doubts,omitempty"`  // refusals of the certificate that keep the node withdrawn
	Missed  bool  `json:"missed,omitempty"`  // this client did not arrive a short time ago
	Refuses bool  `json:"refuses,omitempty"` // this client has refused the certificate
}

// reach says how likely a client of a network arrives at a listener. Higher is better.
type reach int

const (
	withdrawn reach = iota
	doubted         // the first client has refused the certificate, which may be the fault of this client
	retryable       // clients did not arrive, but that was some time ago
	untried
	reached
)

const (
	keyLength = 16
	// answerTime is the time for a node to answer.
	answerTime = 2 * time.Second
)

// Answer answers the question of another node.
func (s *Service) Answer(_ context.Context, text []byte) ([]byte, error) {
	var q question
	if err := json.Unmarshal(text, &q); err != nil || !q.isValid() {
		return nil, errors.New("direct: the question is invalid")
	}
	return json.Marshal(s.answer(q))
}

func (s *Service) answer(q question) answer {
	switch {
	case q.Retry:
		s.forgetFailures()
		return answer{Learns: true}
	//mutate:false TestQuestionWithoutClientGetsNoOffer
	case !q.Network.IsValid() || !q.Client.IsValid():
		return answer{}
	}
	a := answer{Offer: s.cfg.Offer(), Learns: true, First: s.cfg.Sends != nil && !s.cfg.Sends(q.Image)}
	a.Aside = s.IsAside(s.cfg.Self)
	if s.cfg.Link != nil {
		a.Measures = q.Waits && !q.Link && q.Data.Size >= minMeasuredSize && s.cfg.Link.IsUncertain()
		a.Slowdown = s.cfg.Link.Slowdown(s.cfg.Self)
	}
	a = s.target.answer(a, q)
	// A slow node gets few announcements, so each question lets it look for its recovery.
	if a.Measures && q.Announce && !a.Declined || a.Slowdown > 1 {
		s.cfg.Link.Measure()
	}
	a.Samples = s.sample(q.Data, q.Places)
	return a
}

// ask sends a question to a node, which may be this one.
func (s *Service) ask(ctx context.Context, id string, q question) (a answer, err error) {
	if id == s.cfg.Self {
		return s.answer(q), nil
	}
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	return ask.Node[answer](ctx, s.cfg.Ask, id, q)
}

// ServesOtherMachines reports whether the offer has an address that is useful on another machine.
func (o Offer) ServesOtherMachines() bool {
	return canConnect(o.HTTP, false) || canConnect(o.HTTPS, false)
}

// canConnect reports whether an address leads a client to the node, and not to the client's own machine.
func canConnect(address string, onSameMachine bool) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil || host == "" {
		return false
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return !ip.IsUnspecified() && ip.Zone() == "" && (onSameMachine || !ip.Unmap().IsLoopback())
	}
	name := "." + strings.ToLower(strings.TrimSuffix(host, "."))
	return onSameMachine || !strings.HasSuffix(name, ".localhost")
}
