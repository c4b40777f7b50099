package status

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/reports/history"
	"glimpse/proxy/reports/tally"
	"glimpse/proxy/services/keeping"
)

var (
	sampleMistake = tally.Reason{
		Name: "unknown_scheme",
		Remedy: "The load balancer does not say whether clients use TLS. Let it set X-Forwarded-Proto, or add scheme: http to the entry of " +
			"api.direct_downloads: only if these clients use http://, otherwise their tokens travel unencrypted",
	}
	sampleExpected = tally.Reason{Name: "other_network", Remedy: "No entry of api.direct_downloads contains the client", Expected: true}
	sampleCoding   = tally.Reason{Name: "no_coding", Remedy: "The client offers no coding of api.compress_downloads"}
)

// sampleFeatures returns the counts of a node that uses both features.
func sampleFeatures(s *sample) *Features {
	mistake := tally.Skipped{Reason: sampleMistake, Count: 27, Address: s.name("10.1.4.17", "<img src=x onerror=alert(2)>")}
	mistake.Name = s.name(mistake.Name, strings.Repeat("long", 100))
	return &Features{
		Direct:      &Periods{Hour: tally.Counts{Used: 385, Skipped: []tally.Skipped{{Reason: sampleExpected, Count: 90}, mistake}}},
		Compression: &Periods{Day: tally.Counts{Used: 300, Skipped: []tally.Skipped{{Reason: sampleCoding, Count: 100, Address: "10.1.0.9"}}}},
	}
}

// sampleHistory returns the traffic of two waves of downloads. Only the first one needs the image stores.
func sampleHistory() History {
	h := History{Step: 5}
	wave := func(i int, at, width, size float64) int64 {
		return int64(size * math.Exp(-math.Pow((float64(i)-at)/width, 2)) * 5 * (1 << 20))
	}
	for i := range historyLength {
		clients := wave(i, 18, 5, 1400) + wave(i, 44, 9, 2300) + 30<<20
		h.Clients, h.Peers, h.Stores = append(h.Clients, clients), append(h.Peers, clients/3), append(h.Stores, wave(i, 14, 2.5, 600))
	}
	return h
}

func sampleMember(name, zone, role, state string, share float64) Member {
	return Member{ID: "id-" + name, Name: name, Zone: zone, Role: role, State: state, Share: share}
}

// sample changes while a page shows the cluster.
type sample struct {
	uploaded atomic.Int64 // bytes
	hostile  atomic.Bool  // images and reasons have texts that are hard to show
}

func (s *sample) name(good, bad string) string {
	if s.hostile.Load() {
		return bad
	}
	return good
}

func sampleCopies(s *sample) []keeping.StoreStatus {
	const id = "0b9c2e1e-1fd5-4a3c-9a0e-0f6b6b8f7a11"
	return []keeping.StoreStatus{
		{Store: "ceph-east", Zone: "east", Reasons: []keeping.Reason{}},
		{Store: "ceph-west", Zone: "west", Missing: 3, Bytes: 6 << 30, Reasons: []keeping.Reason{
			{Text: "being copied", Images: 2, Example: id},
			{Text: s.name("Image exceeds the storage quota.", strings.Repeat("<b>quota", 30)), Images: 1, Example: id, Blocked: true},
		}},
	}
}

// sampleCluster returns a collector of a cluster with many nodes and all kinds of problems.
func sampleCluster(t *testing.T, s *sample) *Collector {
	members := []Member{
		sampleMember("ctl1", "east", "member", "ready", .34), sampleMember("ctl2", "east", "member", "ready", .33), sampleMember("ctl3", "east", "member", "ready", .33),
		sampleMember("ctl4", "west", "member", "warming", .5), sampleMember("ctl5", "west", "member", "ready", .5),
	}
	for i := range 40 {
		members = append(members, sampleMember(fmt.Sprintf("compute%02d", i+1), "west", "client", "ready", 0))
	}
	details := Details{
		Version: "1.2.3", Uptime: 266400, Ready: true, Cache: Cache{Memory: 7 << 30, MemoryLimit: 8 << 30, Disk: 380 << 30, DiskLimit: 500 << 30},
		Traffic: Traffic{Clients: 3 << 40, OwnCache: 2800 << 30, Stores: 45 << 30, Peers: 1 << 40, Direct: 50 << 30, Compression: 9 << 30},
	}
	services := []Service{
		{Name: "auditor", State: "running", LastRun: 200, Seen: 1204, Done: 1},
		{Name: "cache-queue", State: "waiting", LastRun: 2},
		{Name: "purger", State: "waiting", LastRun: 1800, OncePerCluster: true, Seen: 12, Done: 12},
		{Name: "reaper", State: "waiting", LastRun: 14},
		{Name: "replicator", State: "waiting", LastRun: 4, Seen: 220, Left: 2, Bytes: 5 << 30},
		{Name: "sweeper", State: "paused", LastRun: 2400},
		{Name: "updater", State: "waiting", LastRun: -1},
	}
	c := NewCollector(Config{
		Cluster: "production", Self: "id-ctl1", Warnings: &Warnings{}, Members: func() []Member { return members },
		Failed:  func() []FailedNode { return []FailedNode{{sampleMember("ctl6", "west", "member", Failed, 0), 754}} },
		Local:   func() NodeReport { return NodeReport{Details: details, Services: services} },
		Traffic: func() Traffic { return details.Traffic },
		Copies:  func() []keeping.StoreStatus { return sampleCopies(s) },
		Fetch: func(_ context.Context, id string) (NodeReport, error) {
			r, k := NodeReport{Details: details}, int64(id[len(id)-1]-'0')
			r.Uptime, r.Cache.Memory, r.Cache.Disk = r.Uptime-k*7300, r.Cache.Memory-k<<29, r.Cache.Disk-k*17<<30
			r.Traffic.Clients, r.Traffic.OwnCache = r.Traffic.Clients-k*201<<30, r.Traffic.OwnCache-k*230<<30
			r.Features = &Features{}
			switch id {
			case "id-ctl2":
				r.History, r.Features, r.MoreTransfers = sampleHistory(), sampleFeatures(s), 3
				anna := Client{
					Address: "10.1.4.17", User: "u1", UserName: s.name("anna", "<img src=x onerror=alert(3)>"),
					Project: "p1", ProjectName: s.name("web", strings.Repeat("<b>web", 40)),
					Done: s.uploaded.Load(), Size: 20 << 30, Rate: 190 << 20, Age: 48,
				}
				r.Transfers = []Transfer{
					{
						Image: "0b9c2e1e-1fd5-4a3c-9a0e-0f6b6b8f7a11", Name: "ubuntu-24.04", Kind: Download, Count: 118,
						Done: 150 << 30, Size: 260 << 30, Rate: 2200 << 20, Age: 71, Clients: []Client{
							{Address: "10.1.0.7", Count: 1, Done: 1 << 30, Size: 2 << 30, Age: 71, Idle: 40},
							{Address: "10.1.0.8", Count: 1, Done: 1 << 29, Size: 2 << 30, Age: 70, Rate: 20 << 10},
						},
					},
					NewTransfer("5dd1b1c2-9d62-4d8f-8d5f-7ac5a1c6c1f2",
						s.name("windows-server-2025", strings.Repeat("windowsserver", 12)), Upload, anna),
					{Image: "7a1a5f0e-52f1-45f9-8a0b-0a7b7c3c1d33", Name: s.name("rocky-10", "<script>alert(1)</script>"), Kind: PartialDownload, Count: 8, Done: 90 << 20, Size: 512 << 20, Rate: 410 << 20, Age: 2},
				}
			case "id-ctl3":
				r.Ready, r.Reasons = false, []string{"the database has not answered since 2026-12-22T07:12:44Z; known images are served for registry.outage_grace"}
				r.Problems = []diagnosis.Problem{{Kind: diagnosis.RegistryUnavailable, Subject: "registry.url", Cause: r.Reasons[0]}}
				r.Problems = append(r.Problems, diagnosis.Problem{Kind: diagnosis.StoreNearlyFull, Subject: "ceph", Cause: "little space"})
				r.Services = []Service{{Name: "reaper", State: "waiting", LastRun: 8, Error: "the database does not answer: dial tcp 10.0.0.5:3306: connect: connection refused"}}
				r.Warnings = []Warning{
					{Time: time.Now().Add(-2 * time.Minute), Level: "error", Message: "a server of the store is skipped for a while after repeated errors", Details: "store=swift", Count: 3},
					{Time: time.Now().Add(-26 * time.Hour), Level: "warn", Message: "could not write to the node table; until that works, this node does not cache image records", Details: `error="dial tcp 10.0.0.5:3306: connect: connection refused"`, Count: 1},
				}
			case "id-ctl4":
				r.Slowdown = 4
				r.Hosts, r.MoreHosts = append(r.Hosts, reportedHost(s.name("compute03", "<b>host</b>"), 2, 1, 3)), 1
				r.Activity, r.Received, r.HandedOver, r.Cache.DiskSize = "fetching 41 of 120 GiB from ctl5", 41<<30, 1<<30, 600<<30
			case "id-compute07":
				return r, errors.New("no answer")
			}
			return r, nil
		},
	})
	t.Cleanup(c.Close)
	local := c.config.Local
	c.config.Local = func() NodeReport {
		r := local()
		r.Stores = []Store{{ID: "ceph", Zone: "east", Free: new(int64(3 << 40)), Total: new(int64(10 << 40))}, {ID: "swift"}}
		r.Failures = []history.Transfer{{
			Start: time.Now(), Duration: time.Second, Kind: history.Upload, Outcome: history.Failed, Status: 503, Parts: 1, Bytes: 1 << 20,
			Image: "7c0d2a3e", Project: "web", User: "anna", Client: "10.1.4.17", RequestID: "req-1", Target: "swift", Error: "<b>damaged</b>",
			Refetched: 1 << 20, Forwarded: history.NoSpace,
			ImageName: "<i>debian</i>", ProjectName: "<i>web</i>", UserName: "Anna",
		}}
		r.Uploads = []history.Transfer{{
			Start: time.Now(), Duration: time.Minute, Kind: history.Import, Outcome: history.Complete, Bytes: 3 << 30,
			Image: "9e1f3b4c", ImageName: "<u>alma</u>",
		}}
		r.APIURL = "https://image.example.org:9292"
		r.Events = []history.Event{{
			Time: time.Now(), Kind: history.ProblemBegan, Problem: "store_full", Subject: "swift", Text: "<b>full</b>",
		}}
		return r
	}
	return c
}
