package main

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/ops/diagnosis"

	"go.yaml.in/yaml/v3"
)

// Severities. An operator is woken up for a critical alert. docs/monitoring.md says which warnings can wait.
const (
	critical = "critical"
	warning  = "warning"
)

type alert struct {
	name, severity string
	wait           string // the expression must be true for this time
	expr           string
	summary        string
	nodes          string // has a series for each affected node, if the alert has no label instance
	description    string // effect on users, and the next steps
}

// ownKinds stands in an expression for the kinds that have this alert in diagnosis.Table.
const ownKinds = "OWN_KINDS"

// pagingKinds stands for the kinds that fail users and have a critical alert.
const pagingKinds = "PAGING_KINDS"

const seeFailures = "`glimpse transfers --outcome failed` lists the failures, and the events of that time."

// ownProblems are the series of ownKinds.
const ownProblems = `glimpse_problems{kind=~"` + ownKinds + `"}`

var failedRequests = requestRate(`, result="failed"`)

// requestRate returns the rate of each route of the API. The argument has further matchers.
func requestRate(matchers string) string {
	return `sum by (job, route) (rate(glimpse_http_requests_total{route!~"/.*"` + matchers + `}[5m]))`
}

// alerts are few, because each one must be worth the time of an operator. Each expression keeps the
// label job, so that one Prometheus can watch several clusters.
var alerts = []alert{
	{
		// A pod without an address is no target, and has no series. These rules don't know which jobs should exist, so they miss
		// a job for a day after its last target. The Helm chart knows its job, and replaces the expression.
		name: "GlimpseDown", severity: critical, wait: "2m",
		expr: `sum by (job) (up{job=~"glimpse.*"}) == 0
or 0 * max by (job) (max_over_time(up{job=~"glimpse.*"}[1d])) unless on (job) up{job=~"glimpse.*"}`,
		summary: "No Glimpse node of {{ $labels.job }} answers",
		description: "Nobody can read or upload images. Look at the log of the nodes (journalctl -u glimpse, or kubectl describe pod) " +
			"and start them. If they run, check the network between them and Prometheus.",
	},
	{
		// The alerts of the causes come sooner, but most are warnings. Nobody is woken up twice.
		name: "GlimpseUsersFail", severity: critical, wait: "15m", nodes: "glimpse_status_level == 2",
		expr: `max by (job) (glimpse_status_level) == 2
unless on (job) glimpse_problems{kind=~"` + pagingKinds + `"} > 0
or max by (job) (` + ownProblems + `) > 0`,
		summary:     "Requests of users to {{ $labels.job }} keep failing",
		description: "`glimpse top` names the cause and its remedy. " + seeFailures,
	},
	{
		// No request arrives, so no other alert fires.
		name: "GlimpseUnreachable", severity: critical, wait: "2m", nodes: ownProblems,
		expr:    `max by (job) (` + ownProblems + `) > 0`,
		summary: "Users can't reach {{ $labels.job }}",
		description: "An endpoint in Keystone's catalog no longer leads to the nodes. Check the load balancer " +
			"and its certificate. `glimpse top` names the endpoint and the fault.",
	},
	{
		name: "GlimpseErrors", severity: critical, wait: "5m",
		nodes: `rate(glimpse_http_requests_total{route!~"/.*", result="failed"}[5m])`,
		// Many successful lists must not hide that all downloads fail.
		expr:    failedRequests + "\n  / " + requestRate("") + " > 0.05\nand " + failedRequests + " > 0.02",
		summary: "{{ $value | humanizePercentage }} of the requests {{ $labels.route }} to {{ $labels.job }} fail",
		description: "Glimpse answers with a status of 500 or above. `glimpse top` names a part that fails. " +
			seeFailures + " The log lines with msg=request and the level error or warn name all other reasons.",
	},
	{
		// GlimpseErrors misses a download that ends too early, and the few requests of a quiet cloud.
		name: "GlimpseTransfersFail", severity: warning, wait: "2m", nodes: ownProblems,
		expr:        `max by (job) (` + ownProblems + `) > 0`,
		summary:     "Downloads, uploads or copies of {{ $labels.job }} keep failing",
		description: seeFailures,
	},
	{
		// The hypervisor has already waited a minute.
		// The report of a host that is switched off ends within another one.
		name: "GlimpseGuestsWait", severity: critical, wait: "2m",
		expr:    `max by (job) (` + ownProblems + `) > 0`,
		summary: "Running guests wait for image data from {{ $labels.job }}",
		description: "These guests are frozen until the data arrives. `glimpse top` names their hypervisors, and " +
			"`glimpse disks` on a hypervisor names the images and the cause. Don't restart the guests.",
	},
	{
		// One short outage is no reason to wake somebody up. From the second outage on, short recoveries don't end the
		// alert.
		name: "GlimpseDatabaseUnavailable", severity: critical, wait: "3m", nodes: "glimpse_registry_unavailable",
		expr: `max by (job) (glimpse_registry_unavailable) > 0
or max by (job) (max_over_time(glimpse_registry_unavailable[2m]) > 0 and changes(glimpse_registry_unavailable[10m]) > 2)`,
		summary: "The database of {{ $labels.job }}, or the Glance behind it, does not answer",
		description: "Images in use stay available for registry.outage_grace (5 minutes by default), then all requests fail. Restore " +
			"the database or the connection to it. Don't restart the nodes: they continue by themselves.",
	},
	{
		name: "GlimpseDatabaseRefuses", severity: critical, wait: "3m", nodes: ownProblems,
		expr:    `max by (job) (` + ownProblems + `) > 0`,
		summary: "The database of {{ $labels.job }} takes no writes",
		description: "Uploads, snapshots and all changes of images fail. `glimpse top` says whether the server is " +
			"read-only, full or locked.",
	},
	{
		// A load balancer sends no requests to nodes that are not ready, so GlimpseErrors may stay quiet.
		name: "GlimpseKeystoneUnavailable", severity: critical, wait: "3m", nodes: "glimpse_keystone_unavailable",
		expr:    `max by (job) (glimpse_keystone_unavailable) > 0`,
		summary: "Keystone does not validate the tokens for {{ $labels.job }}",
		description: "Requests with new tokens fail, and all others after auth.keystone.outage_grace. `glimpse cluster status` or " +
			"`glimpse top` says whether Keystone does not answer or refuses the login. Restore Keystone, or correct auth.keystone and " +
			"reload the nodes.",
	},
	{
		// A warning, because caches and other nodes can hide an outage. Otherwise GlimpseErrors fires too.
		// The first metric counts only the faults of reads.
		name: "GlimpseStoreUnavailable", severity: warning, wait: "10m", nodes: ownProblems,
		expr: `max by (job, store) (glimpse_store_unavailable) > 0
or max by (job) (` + ownProblems + `) > 0
  unless on (job) (glimpse_store_unavailable > 0 or glimpse_store_refuses_writes{reason="unknown"} > 0)`,
		summary: "The image store {{ $labels.store }} of {{ $labels.job }} does not answer",
		description: "Images that are neither cached nor in another store can't be read, and uploads to this store fail. Run `glimpse " +
			"store check`, which names the error, and repair the store, its network or its mount. " + seeFailures,
	},
	{
		name: "GlimpseImageUnreadable", severity: warning, wait: "10m", nodes: ownProblems,
		expr:    `max by (job) (` + ownProblems + `) > 0`,
		summary: "{{ $value }} images of {{ $labels.job }} can't be read, although their stores work",
		description: "`glimpse top` names the images, and the log of the node has the error. " +
			"Repair their files or objects.",
	},
	{
		name: "GlimpseStoreFullOrReadOnly", severity: warning, wait: "2m", nodes: ownProblems,
		expr:    `max by (job, store, reason) (glimpse_store_refuses_writes) > 0`,
		summary: "The image store {{ $labels.store }} of {{ $labels.job }} is full or read-only (reason: {{ $labels.reason }})",
		description: "Uploads, snapshots, imports and copies to this store fail. Downloads work. Run `glimpse store check`, which names " +
			"the error. Free space, or repair the mount or the permissions. The nodes notice the repair " +
			"within a minute. `glimpse usage` shows who uses the space.",
	},
	{
		name: "GlimpseStoreNearlyFull", severity: warning, wait: "10m", nodes: ownProblems,
		expr: `min by (job, store) (glimpse_store_free_bytes / glimpse_store_capacity_bytes) < 0.1
unless on (job, store) glimpse_store_refuses_writes > 0`,
		summary: "The image store {{ $labels.store }} of {{ $labels.job }} is nearly full: " +
			"{{ $value | humanizePercentage }} are free",
		description: "Uploads will fail when the store is full. Enlarge the store or its quota, or delete images. " +
			"`glimpse usage` shows who uses the space.",
	},
	{
		// A cluster knows which nodes it misses. A target that does not answer counts only if it may be a running node, or if
		// the nodes have no such knowledge. So a drained node and a hypervisor that was shut down raise no alert.
		name: "GlimpseNodeDown", severity: warning, wait: "10m",
		expr: `max by (job, name, zone) (glimpse_missed_node_seconds)
or min by (job, instance) (up{job=~"glimpse.*"}) == 0 and on (job) sum by (job) (up{job=~"glimpse.*"}) > 0
  unless on (job) count by (job) (glimpse_missed_nodes) >= max by (job) (sum by (job, instance) (glimpse_members))`,
		summary: "The Glimpse node {{ $labels.name }}{{ $labels.instance }} does not answer",
		description: "The other nodes serve its clients and read its part of the cache again. Look at the log of the node and start it. " +
			"If it is gone for good, run `glimpse cluster forget`, and remove it from the configuration of Prometheus.",
	},
	{
		name: "GlimpseNodeSteppedAside", severity: warning, wait: "2m",
		expr:        `max by (job, instance) (` + ownProblems + `) > 0`,
		summary:     "The Glimpse node {{ $labels.instance }} has stepped aside",
		description: "The node is broken, and asks load balancers to use the others. `glimpse top` names the cause.",
	},
	{
		// The series has a gap at each crash, which must not end the alert.
		name: "GlimpseNodeCrashes", severity: warning, wait: "0m",
		expr:    `max by (job, instance) (max_over_time(` + ownProblems + `[10m])) > 0`,
		summary: "The Glimpse node {{ $labels.instance }} crashes again and again",
		description: "Each crash cuts its transfers. Look for a panic in its log, and for a lack of memory in " +
			"the log of the kernel. " + seeFailures,
	},
	{
		name: "GlimpseSlowDownloads", severity: warning, wait: "15m", nodes: ownProblems,
		expr:    `histogram_quantile(0.9, sum by (job, le) (rate(glimpse_first_byte_seconds_bucket[10m]))) > 2`,
		summary: "Downloads from {{ $labels.job }} begin late",
		description: "One download in ten waits {{ $value | humanizeDuration }} or longer for its first byte. " +
			"`glimpse transfers --slower 2s` shows what the downloads waited for. If the stores are slow, queue " +
			"popular images with `glimpse cache queue`. If requests wait for buffers, increase cache.memory.size.",
	},
	{
		name: "GlimpseCacheDiskFailing", severity: warning, wait: "10m",
		expr: `max by (job, instance) (glimpse_cache_disk_failing) > 0
or max by (job, instance) (glimpse_cache_disk_full) > 0
or max by (job, instance) (` + ownProblems + `) > 0`,
		summary: "The cache disk or data_dir of {{ $labels.instance }} is full, slow or broken",
		description: "Downloads continue without the disk cache, and load the image stores more. The log of the node has the error. " +
			"Free space or replace the disk. The node uses the disk again when it works.",
	},
	{
		name: "GlimpseImagesDamaged", severity: warning, wait: "10m",
		expr:    `max by (job) (glimpse_damaged_locations) > 0`,
		summary: "{{ $value }} copies of images in the stores of {{ $labels.job }} are damaged",
		description: "Glimpse found no correct data to repair them, and does not serve them. `glimpse db check` lists the images. " +
			"Restore their objects from a backup, or delete the images and upload them again.",
	},
	{
		name: "GlimpseCorruptData", severity: warning, wait: "0m",
		expr:    `sum by (job, instance, source) (increase(glimpse_chunk_verify_failures_total[1h])) > 5`,
		summary: "{{ $labels.instance }} reads damaged data from: {{ $labels.source }}",
		description: "Clients get correct data, because Glimpse reads it again from another place. But a disk, the memory or an image " +
			"store is probably faulty. With the source disk or memory, test the hardware of this node and run `glimpse cache verify`. With " +
			"origin, run `glimpse store verify`. With peer, the log names the other node.",
	},
	{
		// An outage of the database makes most services fail, and has its own alert. The last part is for the services
		// that run once per hour: it needs two failed runs.
		name: "GlimpseServiceFailing", severity: warning, wait: "1h",
		expr: `sum by (job, instance, service) (increase(glimpse_service_failures_total[15m])) > 0
unless on (job) max_over_time(glimpse_registry_unavailable[15m]) > 0
or max by (job, instance) (min_over_time(` + ownProblems + `[30m])) > 0
  unless on (job, instance) increase(glimpse_service_failures_total[1h]) > 4`,
		summary: "The service {{ $labels.service }} of {{ $labels.instance }} fails again and again",
		description: "Its work waits, such as the removal of deleted data or the delivery of events. `glimpse service list` on this " +
			"node shows the error. After the repair, `glimpse service run {{ $labels.service }}` does the work at once.",
	},
	{
		name: "GlimpseEventsDropped", severity: warning, wait: "0m",
		expr:    `sum by (job, target) (increase(glimpse_events_dropped_total[15m])) > 0`,
		summary: "Events of {{ $labels.job }} for {{ $labels.target }} are lost",
		description: "Ceilometer and other receivers miss them. Either the receiver was away for too long and more than " +
			"notifications.max_queued events waited, or it refused them. Repair the receiver. The log of the nodes has the reason.",
	},
	{
		name: "GlimpseCertificateExpires", severity: warning, wait: "1h",
		expr:        `min by (job, instance, key) (glimpse_certificate_seconds) < 28 * 86400`,
		summary:     "The certificate {{ $labels.key }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}",
		description: "After that, the connections that use it fail. The label key names its file in the configuration, and `glimpse top` says how to renew it.",
	},
	{
		name: "GlimpsePeersUnreachable", severity: warning, wait: "15m",
		expr: `sum by (job, instance) (
  rate(glimpse_peer_request_failures_total{reason=~"unreachable|refused"}[5m])) > 0.1
or max by (job, instance) (` + ownProblems + `) > 0`,
		summary: "{{ $labels.instance }} can't reach other nodes",
		description: "The gossip says that the nodes run, but requests for their data fail. So this node reads more from the image " +
			"stores. The log names the nodes and the reason. Check the firewall for the port of listen.peer, and the certificates of cluster.tls.",
	},
	{
		// The nodes have already waited ten minutes for a difference, but only seconds for a path.
		name: "GlimpseNodesDisagree", severity: warning, wait: "5m",
		expr:    `max by (job, kind) (` + ownProblems + `) > 0`,
		summary: "The nodes of {{ $labels.job }} have compared themselves, and found: {{ $labels.kind }}",
		description: "The answer to a request may depend on the node that receives it. `glimpse top` on any node names the setting or " +
			"the path, the nodes and the remedy.",
	},
	{
		name: "GlimpseCacheTooSmall", severity: warning, wait: "15m", nodes: ownProblems,
		expr:        `max by (job) (` + ownProblems + `) > 0`,
		summary:     "The cache of {{ $labels.job }} is too small for the images in use",
		description: "The image stores send evicted data again. Increase cache.disk.size or add nodes.",
	},
	{
		// The period is a day, because many clouds download only a few images in this time. One or two skipped downloads are
		// normal when a node stops.
		name: "GlimpseDirectDownloadsSkipped", severity: warning, wait: "15m",
		expr:    direct.share("[1d]") + " < 0.8\nand round(sum by (job) (" + direct.mistakes("[1d]") + ")) >= 3",
		summary: "Only {{ $value | humanizePercentage }} of the downloads from {{ $labels.job }} go past the load balancer",
		description: "The other downloads work, but share the link of the load balancer. " + direct.mainReason("[1d]") +
			"`glimpse top` shows the share of the last hour.",
	},
	{
		// A node that drains is out of service, but its level stays 0 while another node serves.
		name: "GlimpseNeedsAttention", severity: warning, wait: "15m", nodes: `glimpse_problems{kind=%[2]q}`,
		expr: `max by (job, kind) (` + ownProblems + `
unless on (job, instance) glimpse_status_level == 0) > 0`,
		summary:     "{{ $labels.job }} needs attention: {{ $labels.kind }}",
		description: "`glimpse top` names the nodes, the cause and its remedy. `glimpse transfers` shows the effect.",
	},
}

// fullSummary names up to five nodes. As a label, the node would multiply the alert in an outage of all nodes.
func (a alert) fullSummary() string {
	if a.nodes == "" {
		return a.summary
	}
	query := "max by (instance) (" + withMatchers(a.withKinds(a.nodes), "job=%[1]q") + ") > 0"
	return fmt.Sprintf(`%s{{ range $i, $n := printf %q $labels.job $labels.kind | query | sortByLabel "instance" }}`+
		`{{ if eq $i 0 }}; nodes:{{ end }}{{ if lt $i 5 }} {{ $n.Labels.instance }}`+
		`{{ else if eq $i 5 }} and more{{ end }}{{ end }}`, a.summary, query)
}

// withKinds returns an expression with the kinds of diagnosis.Table.
func (a alert) withKinds(expr string) string {
	var own, paging []string
	for _, e := range diagnosis.Table {
		if e.Alert == a.name {
			own = append(own, string(e.Kind))
		}
		pages := func(o alert) bool { return o.name == e.Alert && o.severity == critical }
		if e.Kind.FailsUsers() && slices.ContainsFunc(alerts, pages) {
			paging = append(paging, string(e.Kind))
		}
	}
	return strings.NewReplacer(ownKinds, strings.Join(own, "|"), pagingKinds, strings.Join(paging, "|")).Replace(expr)
}

// checkAlerts returns an error for each metric or label that does not exist.
func (v inventory) checkAlerts(all []alert) error {
	var errs []error
	for _, a := range all {
		if err := v.check(a.expr, a.summary+a.description); err != nil {
			errs = append(errs, fmt.Errorf("alert %s: %w", a.name, err))
		}
	}
	return errors.Join(errs...)
}

type ruleFile struct {
	Groups []ruleGroup `yaml:"groups"`
}

type ruleGroup struct {
	Name  string `yaml:"name"`
	Rules []rule `yaml:"rules"`
}

type rule struct {
	Alert       string            `yaml:"alert"`
	Expr        string            `yaml:"expr"`
	For         string            `yaml:"for"`
	Labels      map[string]string `yaml:"labels"`
	Annotations map[string]string `yaml:"annotations"`
}

const alertsHeader = `# Alert rules for Prometheus. See docs/monitoring.md.
# Generated by go generate ./cmd/packages/monitoring. Do not edit.
`

// encodeAlerts returns the rules as a file for Prometheus.
func encodeAlerts(all []alert) ([]byte, error) {
	g := ruleGroup{Name: "glimpse"}
	for _, a := range all {
		g.Rules = append(g.Rules, rule{
			Alert: a.name, Expr: a.withKinds(a.expr), For: a.wait, Labels: map[string]string{"severity": a.severity},
			Annotations: map[string]string{"summary": a.fullSummary(), "description": a.description, "runbook_url": "docs/runbook.md#" + strings.ToLower(a.name)},
		})
	}
	b := bytes.NewBufferString(alertsHeader)
	e := yaml.NewEncoder(b)
	e.SetIndent(2)
	err := e.Encode(ruleFile{[]ruleGroup{g}})
	return b.Bytes(), errors.Join(err, e.Close())
}
