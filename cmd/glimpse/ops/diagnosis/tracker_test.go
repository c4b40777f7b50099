package diagnosis

import (
	"fmt"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/advice"
)

func TestTrackerNoticesEachBeginningAndEndOnce(t *testing.T) {
	full := func(store, cause string) Problem { return Problem{Kind: StoreFull, Subject: store, Cause: cause} }
	var tracker Tracker
	for i, step := range []struct {
		problems []Problem
		want     string
	}{
		{[]Problem{{Kind: Trial, Cause: "trial"}}, "[] []"},
		{[]Problem{full("a", "a1"), full("a", "a2")}, "[a1] []"},
		{[]Problem{full("a", "a3"), full("b", "b1")}, "[b1] []"},
		{[]Problem{full("b", "b1")}, "[] [a3]"},
		{[]Problem{full("a", "a4")}, "[a4] [b1]"},
		{nil, "[] [a4]"},
		{nil, "[] []"},
	} {
		begun, ended := tracker.Changes(State{Compared: step.problems}.Problems())
		if got := fmt.Sprint(Texts(begun), Texts(ended)); got != step.want {
			t.Errorf("step %d: %s, want %s", i, got, step.want)
		}
	}
}

func TestLevelFollowsTheEffectOnUsers(t *testing.T) {
	store := func(v origin.Verdict) Health { return Health{Stores: []origin.Verdict{v}} }
	detour := origin.Verdict{Reads: origin.Fails, Detoured: true}
	noUploads := detour
	noUploads.Writes = backends.WriteHealth{Fails: true}
	first := advice.Advice{Cause: "runs"}
	past, soon := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	for name, c := range map[string]struct {
		state        State
		certificates []Expiry
		want         Level
	}{
		"silent store":              {State{Health: store(origin.Verdict{Reads: origin.Silent})}, nil, Failing},
		"slow store":                {State{Health: store(origin.Verdict{Reads: origin.Slow})}, nil, Attention},
		"detour":                    {State{Health: store(detour)}, nil, Attention},
		"detour without uploads":    {State{Health: store(noUploads)}, nil, Failing},
		"detour that does not help": {State{Health: store(detour), TransfersFail: true}, nil, Failing},
		"first login":               {State{Keystone: first, KeystoneStarts: true}, nil, Attention},
		"small cache":               {State{CacheTooSmall: true}, nil, Attention},
		"small cache on full disk":  {State{CacheTooSmall: true, DiskFull: true}, nil, Attention},
		"listener expires":          {State{}, []Expiry{{"listen.tls.cert", soon}}, Attention},
		"listener has expired":      {State{}, []Expiry{{"listen.tls.cert", past}}, Failing},
		"other file has expired":    {State{}, []Expiry{{"listen.ops_tls.cert", past}}, Attention},
	} {
		c.state.Certificates = c.certificates
		if got := c.state.Problems(); len(got) != 1 || got[0].Level != c.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
