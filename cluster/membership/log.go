package membership

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// rejectReason is the reason why a gossip message or a node was rejected.
type rejectReason uint8

const (
	reasonWrongLabel rejectReason = iota
	reasonNoLabel
	reasonWrongKey
	reasonMalformed
	reasonDuplicateID
	reasonOverrun
	reasonInvalidMeta
	reasonOtherAccount
	reasonCount // number of reasons
)

func (r rejectReason) String() string {
	return [...]string{
		"another cluster label",
		"no cluster label, or no data",
		"unknown gossip key, or no encryption",
		"malformed message",
		"another node has the same id",
		"too many messages",
		"invalid description of a node",
		"another account of this machine",
	}[r]
}

// logPatterns maps texts in memberlist's log lines to reasons. memberlist offers no other
// way to count rejected messages.
var logPatterns = []struct {
	text   string
	reason rejectReason
}{
	{`stream with unacceptable label ""`, reasonNoLabel}, // also for a connection that is closed without any data
	{"unacceptable label", reasonWrongLabel},
	{"stream label header", reasonNoLabel},
	{"Decrypt packet failed", reasonWrongKey},
	{"o installed keys could decrypt", reasonWrongKey}, // begins with N or n
	{"encryption is not configured", reasonWrongKey},
	{"encryption is configured but", reasonWrongKey},
	{"handler queue full", reasonOverrun},
	{"Too many pending push/pull", reasonOverrun},
	{"failed to receive", reasonMalformed},
	{"Failed to decode", reasonMalformed},
	{"Failed to decompress", reasonMalformed},
	{"Failed to read remote state", reasonMalformed},
	{"Failed to receive user message", reasonMalformed},
	{"not supported", reasonMalformed},
	{"invalid msgType", reasonMalformed},
	{"invalid checksum", reasonMalformed},
	{"missing message type", reasonMalformed},
	{"truncated messages", reasonMalformed},
	{"packet too short", reasonMalformed},
}

const (
	repeatInterval = time.Minute // for one reason and one address
	maxReported    = 256
)

// gossipLog receives the log lines of memberlist. It counts rejected messages and logs one
// line a minute for each reason and source address. Source addresses can be forged, so it
// also limits the total to one line a second.
type gossipLog struct {
	log     *slog.Logger
	limiter *rate.Limiter
	closed  atomic.Bool // ignore lines after Close

	mu       sync.Mutex
	counters [reasonCount]uint64
	reported map[reportKey]time.Time // time of the last line; at most maxReported entries
}

type reportKey struct {
	reason rejectReason
	host   string
}

func newGossipLog(log *slog.Logger) *gossipLog {
	return &gossipLog{log: log, limiter: rate.NewLimiter(1, 30), reported: map[reportKey]time.Time{}}
}

// Write receives one line of the form "[LEVEL] memberlist: text".
func (g *gossipLog) Write(line []byte) (int, error) {
	if g.closed.Load() {
		return len(line), nil
	}
	text := string(bytes.TrimSpace(line))
	level := slog.LevelWarn
	if name, rest, ok := strings.Cut(strings.TrimPrefix(text, "["), "] "); ok && len(name) < 8 {
		text = rest
		switch name {
		case "DEBUG":
			level = slog.LevelDebug
		case "INFO":
			level = slog.LevelInfo
		}
	}
	text = strings.TrimPrefix(text, "memberlist: ")
	for _, p := range logPatterns {
		if strings.Contains(text, p.text) {
			g.reportRejected(p.reason, sourceHost(text), text)
			return len(line), nil
		}
	}
	if strings.HasPrefix(text, "Got ping for unexpected node") || // for an earlier start of this node
		strings.HasPrefix(text, "Conflicting address") { // NotifyConflict reports it
		level = slog.LevelDebug
	}
	if level >= slog.LevelWarn && !g.limiter.Allow() {
		return len(line), nil
	}
	g.log.Log(context.Background(), level, "gossip", "message", text)
	return len(line), nil
}

// sourceHost returns the host of memberlist's "from=host:port".
func sourceHost(text string) string {
	_, rest, _ := strings.Cut(text, "from=")
	address, _, _ := strings.Cut(rest, " ")
	host, _, _ := strings.CutLast(address, ":")
	return host
}

func (g *gossipLog) reportRejected(reason rejectReason, from, message string) {
	//mutate:replace TestForgedSourceAddressesDoNotFloodTheLog && g.limiter.Allow() =>
	if g.countRejected(reason, from) && g.limiter.Allow() {
		g.log.WarnContext(context.Background(), "rejected gossip message", "from", from, "reason", reason.String(), "message", message)
	}
}

// countRejected counts a rejected message and reports whether to log it.
func (g *gossipLog) countRejected(reason rejectReason, from string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.counters[reason]++
	key, now := reportKey{reason, from}, time.Now()
	if at, ok := g.reported[key]; ok && now.Sub(at) < repeatInterval {
		return false
	}
	if len(g.reported) >= maxReported {
		clear(g.reported)
	}
	g.reported[key] = now
	return true
}

func (g *gossipLog) counts() [reasonCount]uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.counters
}
