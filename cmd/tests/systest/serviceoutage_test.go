package systest

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/periodic"
)

// finishService calls glimpse service run, and waits for the end of the run. The command itself waits only 20 seconds.
func finishService(t *testing.T, n *testenv.Node, name string) {
	t.Helper()
	requested := time.Now()
	testenv.Run(t, nil, n.Binary(), append([]string{"service", "run", name}, n.Args()...)...)
	testkit.WaitUntil(t, "the run of "+name+" ends", func() bool {
		var all []periodic.Status
		_, body := on(t, n.Ops).text("GET", "/services", "")
		testkit.Must(t, json.Unmarshal([]byte(body), &all))
		return slices.ContainsFunc(all, func(s periodic.Status) bool { return s.Name == name && s.LastRun.Add(-s.Took).After(requested) })
	})
}
