package diagnosis

import (
	"strings"
	"testing"
)

func TestBlockedPathBetweenZonesNamesEdge(t *testing.T) {
	for to, want := range map[Member]bool{{Zone: "west"}: true, {Zone: "east"}: false, {Zone: "west", Edge: true}: false} {
		r := round{self: sample{Member: Member{Zone: "east"}}, blocked: []Member{to}}
		if remedy := r.pathProblems()[0].Remedy; strings.Contains(remedy, "cluster.edge") != want {
			t.Errorf("%+v: %s", to, remedy)
		}
	}
}
