package doctor

import (
	"testing"

	"glimpse/cmd/glimpse/ops/diagnosis"
)

func TestOtherGossipKeysExplainMissingPings(t *testing.T) {
	var r Report
	for _, name := range []string{"b", "c"} {
		r.Find(UDPBlocked, name, "no answer by UDP", "open the port")
	}
	r.AddDiagnosis(diagnosis.Result{Problems: diagnosis.OtherKeys("a", []string{"b"})})
	if f := r.Findings; len(f) != 2 || f[0].Subject != "c" || f[1].Subject != diagnosis.GossipKeys {
		t.Errorf("%+v", f)
	}
}
