package status

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// newTestCollector returns a collector for the node a and the given other nodes.
func newTestCollector(fetch func(ctx context.Context, id string) (NodeReport, error), others ...string) *Collector {
	return NewCollector(Config{
		Cluster: "test", Self: "a", Warnings: &Warnings{}, Fetch: fetch,
		Members: func() []Member {
			all := []Member{{ID: "a", Name: "a", State: "ready"}}
			for _, id := range others {
				all = append(all, Member{ID: id, Name: id, State: "ready"})
			}
			return all
		},
		Local: func() NodeReport { return NodeReport{Ready: true} },
	})
}

func stateOf(r Report, id string) string {
	for _, n := range r.Nodes {
		if n.ID == id {
			return n.State
		}
	}
	return "missing"
}

func TestDeadNodeDelaysOneReportAtMost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCollector(func(ctx context.Context, id string) (NodeReport, error) {
			if id == "dead" {
				<-ctx.Done()
				return NodeReport{}, ctx.Err()
			}
			return NodeReport{Ready: true}, nil
		}, "dead", "b")
		defer c.Close()
		begun := time.Now()
		r := c.Report(t.Context())
		if took := time.Since(begun); took > maxWait || stateOf(r, "dead") != NoAnswer || stateOf(r, "b") != "ready" || r.Works {
			t.Errorf("after %s: %+v", took, r)
		}
		time.Sleep(fetchTimeout)
		for range 3 {
			begun = time.Now()
			c.Report(t.Context())
			if took := time.Since(begun); took > 0 {
				t.Errorf("a later report took %s", took)
			}
			time.Sleep(2 * time.Second)
		}
	})
}

// The last report of a node is used while the node is slow, but not for long.
func TestSlowNodeKeepsItsReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		c := newTestCollector(func(ctx context.Context, _ string) (NodeReport, error) {
			if slow.Load() {
				time.Sleep(fetchTimeout - time.Second)
			}
			return NodeReport{Ready: true}, nil
		}, "b")
		defer c.Close()
		c.Report(t.Context())
		slow.Store(true)
		time.Sleep(2 * time.Second)
		if r := c.Report(t.Context()); stateOf(r, "b") != "ready" {
			t.Errorf("%+v", r.Nodes)
		}
	})
}

// Many open pages cause no more requests than one.
func TestReportsShareRequestsToNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int64
		c := newTestCollector(func(context.Context, string) (NodeReport, error) {
			requests.Add(1)
			return NodeReport{}, nil
		}, "b")
		defer c.Close()
		for range 50 {
			c.Report(t.Context())
			time.Sleep(100 * time.Millisecond)
		}
		if n := requests.Load(); n < 4 || n > 5 {
			t.Errorf("%d requests in 5 seconds", n)
		}
	})
}

func TestEncodedReportFitsIntoAnswer(t *testing.T) {
	c := newTestCollector(nil)
	defer c.Close()
	text := strings.Repeat("\x00", 300) // JSON needs 6 bytes for each
	c.config.Local = func() (r NodeReport) {
		for i := range 100 {
			r.Transfers = append(r.Transfers, Transfer{Image: fmt.Sprint(i), Name: text})
		}
		return r
	}
	for range 100 {
		c.config.Warnings.list = append(c.config.Warnings.list, Warning{Message: text, Details: text})
	}
	b, err := c.Encode(64 << 10)
	if err != nil || len(b) > 64<<10 {
		t.Fatalf("%d bytes, %v", len(b), err)
	}
	r, err := Decode(b)
	if err != nil || len(r.Transfers) == 0 || len(r.Transfers)+r.MoreTransfers != 100 {
		t.Errorf("%d transfers and %d more, %v", len(r.Transfers), r.MoreTransfers, err)
	}
	if _, err := c.Encode(10); err == nil {
		t.Error("an impossible limit is ignored")
	}
}

func TestReportOfLaterVersionIsDecoded(t *testing.T) {
	if r, err := Decode([]byte(`{"later": [1], "version": "9.0"}`)); err != nil || r.Version != "9.0" {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestFetchErrorIsNoAnswer(t *testing.T) {
	c := newTestCollector(func(context.Context, string) (NodeReport, error) { return NodeReport{}, errors.New("refused") }, "b")
	defer c.Close()
	if r := c.Report(t.Context()); stateOf(r, "b") != NoAnswer || r.Summary != "1 of 2 nodes does not work" {
		t.Errorf("%+v", r)
	}
}
