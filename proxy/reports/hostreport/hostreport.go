// Package hostreport describes how much the guests of a hypervisor depend on the nodes. A hypervisor sends a Report
// in a header of its requests for holds, and the node that gets the request keeps the report in a Table.
//
// Guarantees:
//
//   - A report only informs. No answer of a node depends on a report, and an invalid report is ignored.
//   - A report expires unless its host repeats it, so a host that is switched off leaves nothing behind.
//   - A Table has at most MaxHosts entries of a limited size. A user can replace only the user's own reports.
//
// Data that may be lost: all reports, at a restart of the node. The hosts repeat them within a minute.
package hostreport

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"glimpse/registry/base/usertext"
)

const (
	// Header is the name of the header with a Report. Nodes of earlier versions ignore it.
	Header = "X-Glimpse-Host-Report"
	// LongWait is the time after which a waiting read is reported.
	LongWait = time.Minute
	// MaxHosts limits the entries of a Table.
	MaxHosts = 10_000
	// maxName limits the name of a host, in bytes. Linux has the same limit, and glimpse attach adds a suffix.
	maxName = 64 + len("-attach")
	// format is the value of the header. A later version can append fields.
	format = "folder=%x incomplete=%d waiting=%d"
)

// Report is the state of the disks in one folder of a host.
type Report struct {
	// Folder separates the processes of one host. It stays the same after a restart.
	Folder     uint32 `json:"-"`
	Incomplete uint16 `json:"incomplete_disks"` // disks that are in use, and lack data
	Waiting    uint16 `json:"waiting_disks"`    // disks with a read that has waited for LongWait
}

// String returns the value of the header.
func (r Report) String() string { return fmt.Sprintf(format, r.Folder, r.Incomplete, r.Waiting) }

// IsCalm reports whether the guests of the host need no node.
func (r Report) IsCalm() bool { return r.Incomplete == 0 && r.Waiting == 0 }

// Interval returns the time after which the host repeats a report that is not calm.
func (r Report) Interval() time.Duration {
	if r.Waiting > 0 {
		return 20 * time.Second
	}
	return time.Minute
}

// life lets a report survive the loss of one repetition, and the delay of the next one.
func (r Report) life() time.Duration { return 3 * r.Interval() }

// Host is the latest report of a host. Its JSON form is an interface for scripts: fields may be added.
type Host struct {
	Name string `json:"name"` // as the host calls itself
	ID   string `json:"id"`   // differs between the users and the folders of one host
	Report
	Age float64 `json:"age_seconds"`
}

// Sort puts hosts with waiting reads first, and calm hosts last.
func Sort(hosts []Host) {
	slices.SortFunc(hosts, func(a, b Host) int {
		return cmp.Or(cmp.Compare(b.Waiting, a.Waiting), cmp.Compare(b.Incomplete, a.Incomplete),
			strings.Compare(a.Name, b.Name), strings.Compare(a.ID, b.ID))
	})
}

// Table has the recent reports that one node has received. The zero value is ready, and safe for concurrent use.
type Table struct {
	mu      sync.Mutex
	entries map[string]entry // by Host.ID
}

type entry struct {
	Host
	received time.Time
}

// Add stores the report in a header. The caller has checked that the user is that of a compute host. A full table
// ignores further hosts, unless their reads wait: such a host replaces one without waiting reads.
func (t *Table) Add(user, host, header string) {
	var r Report
	if _, err := fmt.Sscanf(header, format, &r.Folder, &r.Incomplete, &r.Waiting); err != nil {
		return
	}
	//mutate:replace TestUsersReplaceOnlyTheirReports user, host => "", host
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %d", user, host, r.Folder))
	name := strings.Clone(usertext.Cut(host, maxName))
	e := entry{Host{Name: name, ID: hex.EncodeToString(sum[:8]), Report: r}, time.Now()}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.entries == nil {
		t.entries = map[string]entry{}
	}
	if _, known := t.entries[e.ID]; !known && len(t.entries) >= MaxHosts {
		if r.Waiting == 0 {
			return
		}
		t.dropOneLocked()
		if len(t.entries) >= MaxHosts {
			return
		}
	}
	t.entries[e.ID] = e
}

func (t *Table) dropOneLocked() {
	for id, e := range t.entries {
		if e.Waiting == 0 {
			delete(t.entries, id)
			return
		}
	}
}

// List removes the expired reports, and returns the others in no order.
func (t *Table) List() (hosts []Host) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(t.entries, func(_ string, e entry) bool { return now.Sub(e.received) > e.life() })
	for _, e := range t.entries {
		e.Age = now.Sub(e.received).Round(time.Millisecond).Seconds()
		hosts = append(hosts, e.Host)
	}
	return hosts
}
