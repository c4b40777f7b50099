package diagnosis

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Each character is a second. The first text is the node, and ^ marks the seconds in which it stands aside.
func TestNodeStepsAsideOnlyWithWitnesses(t *testing.T) {
	answers := map[byte]Testimony{
		'.': {true, true, time.Second},
		'i': {true, true, time.Hour},    // idle, without a new probe
		'x': {true, false, time.Second}, // broken
		'o': {false, true, time.Second}, // out of service
		'?': {},                         // silent, or an earlier version
	}
	for name, c := range map[string]struct{ nodes, want string }{
		"alone":                {"xxxxxx", "------"},
		"two nodes":            {"xxxxxx ......", "----^^"},
		"most others":          {"xxxxxx ...... ...... ??????", "----^^"},
		"half of the others":   {"xxxxxx ...... ??????", "------"},
		"two are broken":       {"xxxxxx ...... xxxxxx", "------"},
		"disabled peer":        {"xxxxxx oooooo", "------"},
		"outage, seen late":    {"xxxxxxxx iiiiiixx", "--------"},
		"others recover first": {"xxxxxxx. xxxx....", "--------"},
		"short faults":         {"xxx.xxx. ........", "--------"},
		"fault comes and goes": {"xxxxx..x.......... ..................", "----^^^^^^^^^^^^^-"},
		"lost answer":          {"xxxxxxxx ........ .....?..", "----^^^^"},
		"witness breaks":       {"xxxxxxxxx .....xxxx", "----^^^^-"},
		"last witness stops":   {"xxxxxx .....o", "----^-"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var a Aside
			nodes, got := strings.Fields(c.nodes), ""
			for i, own := range nodes[0] {
				var others []Testimony
				for _, n := range nodes[1:] {
					others = append(others, answers[n[i]])
				}
				got += (a.Judge(map[rune]string{'x': "^"}[own], others) + "-")[:1]
				time.Sleep(time.Second)
			}
			if got != c.want {
				t.Errorf("%s: got %s, want %s", name, got, c.want)
			}
		})
	}
}
