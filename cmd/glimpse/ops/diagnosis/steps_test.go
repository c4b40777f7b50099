package diagnosis

import (
	"strings"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/dial"
)

func TestProblemsNameStepThatFails(t *testing.T) {
	f := dial.NoName
	store := func(v origin.Verdict) []Problem { return State{}.verdictProblems(v) }
	for name, all := range map[string][]Problem{
		"database":       Health{RegistryOutage: time.Now(), RegistryFault: f}.Problems(),
		"reads":          store(origin.Verdict{Reads: origin.Fails, Fault: f}),
		"server":         store(origin.Verdict{IsDown: true, Fault: f}),
		"uploads":        store(origin.Verdict{Writes: backends.WriteHealth{Fails: true, Fault: f}}),
		"image":          store(origin.Verdict{Unreadable: []string{"a"}, ImageFaults: map[string]dial.Fault{"a": f}}),
		"peer":           (&round{blocked: []Member{{Fault: f}}}).pathProblems(),
		"last addresses": Dependencies{UnconfirmedNames: []string{"db"}}.problems(),
	} {
		if len(all) != 1 || !strings.Contains(all[0].Text(), "DNS") || !strings.Contains(all[0].Remedy, "resolv.conf") {
			t.Errorf("%s: %+v", name, all)
		}
	}
}
