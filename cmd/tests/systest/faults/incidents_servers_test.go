//go:build servers

package faults

import (
	"slices"
	"sync"
	"testing"
)

// An operator must find the true cause of each incident. The status, glimpse top and Prometheus agree on the level, the
// right alerts fire, and a command prints the line that explains the ticket.
//
// This test runs some rows, and TestToolsExplainEachIncident runs all.
func TestToolsExplainIncidents(t *testing.T) {
	t.Parallel()
	runIncidents(t, slices.DeleteFunc(slices.Clone(incidents), func(i incident) bool { return !i.isCore }))
}

// runIncidents runs several rows at once, because rows mostly wait. Only one row uses the single thread of Keystone.
func runIncidents(t *testing.T, rows []incident) {
	slots := map[bool]chan struct{}{true: make(chan struct{}, 1), false: make(chan struct{}, 3)}
	var running sync.WaitGroup
	for _, row := range rows {
		running.Go(func() {
			slots[row.hasKeystone] <- struct{}{}
			defer func() { <-slots[row.hasKeystone] }()
			t.Run(row.name, func(t *testing.T) { newIncidentCloud(t, row).check() })
		})
	}
	running.Wait()
}

// incident is a row of the table. Each row has its own cloud.
type incident struct {
	name        string
	isCore      bool // TestToolsExplainIncidents runs the row
	hasKeystone bool
	sets        []string
	start       func(*incidentCloud) // nil: startCluster
	cause       func(*incidentCloud)

	level    string
	headline string   // a part of the first line of the status
	alerts   []string // these must fire. With the level ok, no others may fire
	advice   string   // the cause that answers "Do I need more nodes?"; "": no advice
	lines    commandLines

	// If the cause has set incidentCloud.repair, the level returns to ok, and these lines appear.
	linesAfterRepair commandLines
}

// commandLines has patterns for the output of commands. A comma separates the cells of a table. A pattern that begins
// with ! must not match. In commands and patterns, $name stands for a value of incidentCloud.values.
type commandLines map[string][]string

const (
	leftAfterWaiting = `\] the client or its load balancer has left after waiting about \d+s for the service`
	cutByCrash       = `\] the node has crashed or was killed during the transfer`
	noTransfer       = "No transfer matches"
)

var incidents = []incident{
	// Users fail.
	{
		name: "keystone-down", hasKeystone: true, cause: (*incidentCloud).cutKeystone,
		level: "failing", headline: "2 of 2 nodes can't check new tokens",
		alerts: []string{"GlimpseKeystoneUnavailable"},
		lines: commandLines{
			"transfers --request $boot": {"record, failed 503", "problem keystone_unavailable begins"},
			"transfers --since 1h":      {"!transfers_fail"},
		},
		linesAfterRepair: commandLines{"transfers --since 1h": {"problem keystone_unavailable ends"}},
	},
	{
		name: "keystone-silent", hasKeystone: true, cause: (*incidentCloud).silenceKeystone,
		level: "failing", headline: "2 of 2 nodes can't check new tokens",
		alerts: []string{"GlimpseKeystoneUnavailable"},
		lines:  commandLines{"transfers --request $boot": {`record, failed 503.*, keystone \d`}},
	},
	{
		name: "store-hangs", sets: []string{"stores.main.timeout=" + sickTimeout}, cause: (*incidentCloud).hangStore,
		level: "failing", headline: "nodes can't use a store",
		alerts:           []string{"GlimpseStoreUnavailable", "GlimpseUsersFail"},
		lines:            commandLines{"transfers --request $boot": {`download, failed 503.*, store \d`}},
		linesAfterRepair: commandLines{"transfers --since 1h": {"store_unavailable begins", "store_unavailable ends"}},
	},
	{
		name: "table-stays-locked", sets: []string{"registry.outage_grace=0s"},
		cause: (*incidentCloud).keepTableLocked,
		level: "failing", headline: "requests wait for the database", alerts: []string{"GlimpseUsersFail"},
		lines: commandLines{"transfers --request $boot": {`record, failed 503.*, database \d`}},
	},
	{
		name: "balancer-ends-downloads", sets: []string{"api.direct_downloads=[]"},
		cause: (*incidentCloud).timeOutDownloads,
		level: "failing", headline: "can't complete some transfers",
		alerts: []string{"GlimpseTransfersFail", "GlimpseUsersFail"},
		lines: commandLines{
			"transfers --request $boot": {`download, failed.*, store \d`, leftAfterWaiting},
			"transfers --kind download": {"!abandoned"},
		},
	},
	{
		name: "balancer-ends-uploads", cause: (*incidentCloud).timeOutUploads,
		level: "failing", headline: "can't complete some transfers", alerts: []string{"GlimpseTransfersFail"},
		lines: commandLines{"transfers --request $upload": {`upload.*, failed.*, store \d`, leftAfterWaiting}},
	},
	{
		name: "staged-data-fills-store", isCore: true,
		start: (*incidentCloud).startWithSmallStore, cause: (*incidentCloud).stageUntilFull,
		level: "failing", headline: "can't write to a store", alerts: []string{"GlimpseStoreFullOrReadOnly"},
		lines: commandLines{
			"transfers --request $upload": {`upload.*, failed 413`},
			"usage":                       {`(?i)Project, .*, Staged`, `\n, lab, 0, 0 B, .*, 15 MiB`},
		},
	},

	// An operator must act.
	{
		name: "crashes-repeat", isCore: true, cause: (*incidentCloud).crashRepeatedly,
		level: "attention", headline: "All 2 nodes work, but crashes repeat", alerts: []string{"GlimpseNodeCrashes"},
		lines: commandLines{
			"transfers --request $boot":   {"$victim, download, failed", cutByCrash},
			"transfers --request $upload": {"$victim, upload.*, failed", cutByCrash},
			"transfers --since 1h":        {"$victim: the node has crashed", "problem node_crashes begins"},
		},
	},
	{
		name: "node-stays-dead", cause: (*incidentCloud).killNode,
		level: "attention", headline: "1 of 2 nodes does not work", alerts: []string{"GlimpseNodeDown"},
		lines:            commandLines{"transfers --since 1h": {"problem node_missed begins: node n2"}},
		linesAfterRepair: commandLines{"transfers --since 1h": {"problem node_missed ends", "n2: the node has crashed"}},
	},
	{
		name: "small-cache", sets: []string{"cache.memory.size=16MiB", "cache.disk.size=16MiB"},
		cause: (*incidentCloud).overflowCaches,
		level: "attention", headline: "a cache is too small", alerts: []string{"GlimpseCacheTooSmall"}, advice: "cache",
		lines: commandLines{"transfers": {`download, complete.*\(evicted\)`, "the cache is too small"}},
	},

	// A user complains, but the service needs no repair.
	{
		name: "record-waits-for-database", cause: (*incidentCloud).delayRecord, level: "ok",
		lines: commandLines{"transfers --request $boot": {`record, complete.*, database [\d.]+s`, "download, complete"}},
	},
	{
		name: "record-refused", hasKeystone: true, cause: (*incidentCloud).refuseRecords, level: "ok",
		lines: commandLines{
			"transfers --request $expired": {"record, refused 401"},
			"transfers --request $foreign": {"record, refused 404.*, $alt"},
			"transfers --request $boot":    {"download, complete", `!record, complete.*, 0 B, (\d+ms|0s),`},
		},
	},
	{
		name: "one-project-downloads-most", hasKeystone: true, cause: (*incidentCloud).downloadUnevenly, level: "ok",
		lines: commandLines{
			"transfers --kind download --by project": {`$alt, 9, 0, 0, 9.0 MiB, 90%.*\n, $demo, 1, 0, 0, 1.0 MiB, 10%`},
			"transfers --kind download --by image":   {"$image.*, 9, 0, 0, 9.0 MiB"},
			"transfers --kind download --by client":  {"127.0.0.1, 10, 0, 0, 10 MiB"},
			"transfers --project $alt":               {"download, complete.*, $alt", "!$demo"},
			"transfers --project alt":                {noTransfer, "--project takes the id of a project"},
		},
	},
	{
		name: "slow-store", cause: (*incidentCloud).slowDownStore, level: "ok",
		lines: commandLines{"transfers --request $boot": {`download, complete.*s, .*, store [\d.]+s`, "!evicted"}},
	},
	{
		name: "slow-mirror", sets: usersServers, cause: (*incidentCloud).importFromSlowMirror, level: "ok",
		lines: commandLines{"transfers --kind import": {`import.*, complete.*, source [\d.]+s`}},
	},
	{
		name: "slow-link", start: (*incidentCloud).startIsolatedNode, cause: (*incidentCloud).slowDownLink, level: "ok",
		lines:            commandLines{"transfers --request $boot": {`download, running.*, network \d`}},
		linesAfterRepair: commandLines{"transfers --request $boot": {`download, abandoned.*, network \d`}},
	},
	{
		name: "clients-pause-and-leave", isCore: true, cause: (*incidentCloud).pauseClients, level: "ok",
		lines: commandLines{
			"transfers --slower 5s --request $upload": {`upload.*, running.*, 2.0 MiB, .*, client \d`},
			"transfers --slower 5s --request $boot":   {`download, running.*, client \d`},
		},
		linesAfterRepair: commandLines{"transfers": {"upload.*, abandoned", "download, abandoned"}},
	},
	{
		name: "ctrl-c", sets: []string{"api.direct_downloads=[]"},
		cause: (*incidentCloud).interruptDownloads, level: "ok",
		lines: commandLines{"transfers --kind download": {"download, abandoned", "!running", "!, failed"}},
	},
	{
		name: "users-server-hangs", sets: slices.Concat(usersServers, []string{"api.direct_downloads=[]"}),
		cause: (*incidentCloud).hangUsersServer, level: "ok",
		lines: commandLines{"transfers --kind download": {"download, (abandoned|refused)", "!running", "!, failed"}},
	},
	{
		name: "regular-restart", cause: (*incidentCloud).restartNode, level: "ok",
		lines: commandLines{"transfers --since 1h": {`(?s)n2: the node stops.*n2: the node starts`, "!crash"}},
	},
}

// usersServers lets users name a web server of the test.
var usersServers = []string{
	"import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]", "stores.web.type=http", "stores.web.timeout=8s",
	"api.show_multiple_locations=true",
}
