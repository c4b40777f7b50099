package status

import (
	"strconv"
	"strings"
	"testing"

	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/dial"
)

// The nodes notice the outage at different times. One of them is no longer ready.
func TestOutageOfDatabaseIsOneProblem(t *testing.T) {
	const outage = "the database has not answered since 2026-12-22T07:12:4"
	report := func(ready bool, second string) NodeReport {
		p := diagnosis.Problem{Kind: diagnosis.RegistryUnavailable, Cause: outage + second, Remedy: "restore it"}
		return NodeReport{Ready: ready, Problems: []diagnosis.Problem{p}}
	}
	r := merge("c", "a", members("a", "b", "c"), map[string]NodeReport{
		"a": report(true, "5Z"), "b": report(false, "4Z"), "c": report(true, "6Z"),
	})
	if p := r.Problems; len(p) != 1 || len(p[0].Nodes) != 3 || !p[0].Severe || p[0].Text != outage+"4Z: restore it" {
		t.Errorf("%+v", p)
	}
}

func TestReadOnlyDatabaseIsInTheSummary(t *testing.T) {
	// A node that has just started can't become an owner on a read-only server, so it suspects a copy.
	state := diagnosis.State{ReadOnly: true, DeletionPause: registry.ErrCopiedDatabase}
	r := merge("c", "a", members("a", "b"), map[string]NodeReport{
		"a": {Details: Details{Ready: true}, Problems: state.Problems()},
		"b": {Details: Details{Ready: true}},
	})
	if !r.Works || !r.Limited || r.Summary != "1 of 2 nodes can't change images" || len(r.Problems) != 1 {
		t.Errorf("%s: %+v", r.Summary, r.Problems)
	}
}

func TestMissedNodesDoNotWork(t *testing.T) {
	for _, state := range []string{Failed, Stopped, Missing} {
		r := merge("c", "a", members("a"), map[string]NodeReport{
			"a": {Details: Details{Ready: true}, Failed: []FailedNode{{ID: "x", State: state}}},
		})
		if r.Works || len(r.Problems) != 1 || !strings.Contains(r.Problems[0].Text, "glimpse cluster forget") {
			t.Errorf("%s: %+v", state, r.Problems)
		}
	}
}

func TestRemedyNamesTheNodesToForget(t *testing.T) {
	for want, names := range map[string][]string{
		"n3": {"n3"}, "n3 n4": {"n3", "n4"}, "id0 id1": {"twin", "twin"}, "id1 id2 id0": {"x;y", "", "-n"},
		"b c d e f g h i j k": strings.Fields("b c d e f g h i j k l"),
	} {
		own := NodeReport{Ready: true}
		for i, name := range names {
			own.Failed = append(own.Failed, FailedNode{ID: "id" + strconv.Itoa(i), Name: name, State: Failed})
		}
		p := merge("c", "a", members("a"), map[string]NodeReport{"a": own}).Problems
		if len(p) != 1 || !strings.HasSuffix(p[0].Text, "run glimpse cluster forget "+want) {
			t.Errorf("%q: %+v", names, p)
		}
	}
}

func TestFailedRequestsToSilentNodeAreNoSecondProblem(t *testing.T) {
	reports := map[string]NodeReport{"a": {Ready: true, Problems: []diagnosis.Problem{diagnosis.FailingPeers}}}
	if p := merge("c", "a", members("a", "b"), reports).Problems; len(p) != 1 || p[0].Nodes[0] != "b" {
		t.Errorf("b does not answer: %+v", p)
	}
	reports["b"] = NodeReport{Ready: true}
	if p := merge("c", "a", members("a", "b"), reports).Problems; len(p) != 1 || p[0].Text != diagnosis.FailingPeers.Text() {
		t.Errorf("b answers this node: %+v", p)
	}
}

func TestNodeBehindStalledConnectionsIsNotSuspectedOfBeingDown(t *testing.T) {
	all := members("a", "b")
	all[0].Fault, all[1].Fault = dial.Stall, dial.Stall
	p := merge("c", "a", all, map[string]NodeReport{"a": {Details: Details{Ready: true}}}).Problems
	if len(p) != 1 || !strings.Contains(p[0].Text, "MTU") || strings.Contains(p[0].Text, "that it runs") {
		t.Errorf("%+v", p)
	}
}

func TestBlockedPathIsShownUnlessItsEndIsSilentForAll(t *testing.T) {
	ready := NodeReport{Ready: true}
	blocked := ready
	blocked.Problems = []diagnosis.Problem{diagnosis.FailingPeers, {Kind: diagnosis.PathBlocked, Subject: "b"}}
	p := merge("c", "a", members("a", "b", "c"), map[string]NodeReport{"a": ready, "b": ready, "c": blocked}).Problems
	if len(p) != 1 || p[0].Text != "requests from c to b fail" || p[0].Severe {
		t.Errorf("only c can't reach b: %+v", p)
	}
	p = merge("c", "a", members("a", "b", "c"), map[string]NodeReport{"a": blocked, "c": blocked}).Problems
	if len(p) != 1 || p[0].Kind != diagnosis.NodeSilent {
		t.Errorf("no node reaches b: %+v", p)
	}
}

func TestSummaryNamesUnusableStore(t *testing.T) {
	verdict := origin.Verdict{Store: "nfs", HasNoFolder: true, FolderFault: "stale file handle"}
	sick := diagnosis.Health{Stores: []origin.Verdict{verdict}}.Problems()
	r := merge("c", "a", members("a", "b"), map[string]NodeReport{
		"a": {Details: Details{Ready: true}},
		"b": {Details: Details{Ready: true}, Problems: sick},
	})
	if !r.Works || !r.Limited || r.Summary != "1 of 2 nodes can't use a store" || !strings.Contains(r.Problems[0].Text, "stale") {
		t.Errorf("%q, %+v", r.Summary, r.Problems)
	}
}

func TestNodeWithOtherGossipKeysHasNotFailed(t *testing.T) {
	report := NodeReport{Ready: true, Problems: diagnosis.OtherKeys("a", []string{"b"})}
	for _, name := range []string{"b", "c"} {
		report.Failed = append(report.Failed, FailedNode{ID: name, Name: name, State: Failed})
	}
	var got []string
	for _, p := range merge("c", "a", members("a"), map[string]NodeReport{"a": report}).Problems {
		cause, _, _ := strings.Cut(p.Text, ":")
		got = append(got, strings.Join(p.Nodes, ",")+": "+cause)
	}
	want := "b: the node runs, but has other gossip keys; c: the node has failed, or the network to it is broken; " +
		"b: the gossip keys of b differ from those of a"
	if strings.Join(got, "; ") != want {
		t.Errorf("%q", got)
	}
}
