package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// row is a question of an operator, with the panels that answer it.
type row struct {
	question string
	panels   []panel
}

type panel struct {
	title, description string
	unit               string // unit in Grafana
	width              int    // of 24 columns
	stack              bool
	table              bool // one row for each result of the only query, at the end of the shown time
	queries            []query
}

type query struct{ expr, legend string }

// rate is the range of all rates. Grafana chooses it for the resolution of the graph.
const rate = "[$__rate_interval]"

var dashboardRows = []row{
	{"Do users get their images?", []panel{
		{
			title: "Level (1: needs attention, 2: users fail)", unit: "short", width: 6,
			description: "The level of the status page. At 0, all is well.",
			queries:     []query{{`max by (job) (glimpse_status_level)`, "{{job}}"}},
		},
		{
			title: "Problems", unit: "short", width: 6,
			description: "Nodes with each kind of problem. glimpse top has the remedies.",
			queries:     []query{{`count by (kind) (glimpse_problems > 0)`, "{{kind}}"}},
		},
		{
			title: "Nodes without Keystone or database", unit: "short", width: 6,
			queries: []query{
				{`sum(glimpse_keystone_unavailable)`, "Keystone"}, {`sum(glimpse_registry_unavailable)`, "database"},
			},
		},
		{
			title: "Free space of the stores", unit: "percentunit", width: 6,
			description: "Only some stores tell their space. glimpse usage shows who uses it.",
			queries: []query{
				{`min by (store) (glimpse_store_free_bytes / glimpse_store_capacity_bytes)`, "{{store}}"},
			},
		},
	}},
	{"Does the cache work?", []panel{
		{
			title: "Served by the cache", unit: "percentunit", width: 8,
			description: "Share of the downloaded bytes that did not have to be read from an image store. New images lower it once.",
			queries:     []query{{`clamp_min(1 - sum(rate(glimpse_origin_read_bytes_total{for="fill"}` + rate + `)) / sum(rate(glimpse_sent_bytes_total` + rate + `)), 0)`, "from the cache"}},
		},
		{
			title: "To clients and from image stores", unit: "binBps", width: 8,
			description: "A working cache sends much more to clients than it reads from the stores.",
			queries: []query{
				{`sum(rate(glimpse_sent_bytes_total` + rate + `))`, "to clients"},
				{`sum(rate(glimpse_origin_read_bytes_total{for="fill"}` + rate + `))`, "from image stores"},
				{`sum(rate(glimpse_origin_read_bytes_total{for="audit"}` + rate + `))`, "from image stores, for audits"},
			},
		},
		{
			title: "Sources of downloads", unit: "binBps", width: 8, stack: true,
			description: "Where the node that answered the client found the data: in its memory, on its disk, on another node, or in an image store.",
			queries:     []query{{`sum by (tier) (rate(glimpse_sent_bytes_total` + rate + `))`, "{{tier}}"}},
		},
		{
			title: "Cached data", unit: "bytes", width: 12,
			description: "Size of the caches of all nodes. The disk caches are full at their limit, which is normal.",
			queries: []query{
				{`sum by (tier) (glimpse_cache_bytes)`, "{{tier}}"},
				{`sum(glimpse_cache_disk_limit_bytes)`, "limit of the disk caches"},
				{`sum(glimpse_cache_pinned_bytes)`, "pinned"},
			},
		},
		{
			title: "Evicted data", unit: "binBps", width: 12,
			description: "Evictions are normal. If the image stores send much data again, the caches are too small.",
			queries: []query{
				{`sum by (tier) (rate(glimpse_cache_evicted_bytes_total` + rate + `))`, "{{tier}}"},
				{`sum(rate(glimpse_cache_not_kept_bytes_total` + rate + `))`, "not written to disk"},
				{`sum(rate(glimpse_cache_refetched_bytes_total` + rate + `))`, "sent again by image stores"},
			},
		},
	}},
	{"Is it fast?", []panel{
		{
			title: "First byte of downloads", unit: "s", width: 8,
			description: "Time until the first byte of the image is ready, including the wait for a redirect.",
			queries: []query{
				{firstByte("0.5"), "half of the downloads"},
				{firstByte("0.9"), "90%"},
				{firstByte("0.99"), "99%"},
			},
		},
		{
			title: "Duration of other requests", unit: "s", width: 8,
			description: "90% of the requests are faster. Uploads include the time in which the client sends the data.",
			queries:     []query{{`histogram_quantile(0.9, sum by (route, le) (rate(glimpse_http_request_seconds_bucket{route!="GET /v2/images/{id}/file", route!~"/.*"}` + rate + `)))`, "{{route}}"}},
		},
		{
			title: "Duration of database queries", unit: "s", width: 8,
			description: "90% of the queries are faster. The graph shows the five slowest kinds.",
			queries:     []query{{`topk(5, histogram_quantile(0.9, sum by (op, le) (rate(glimpse_registry_query_seconds_bucket` + rate + `))) > 0)`, "{{op}}"}},
		},
		{
			title: "Slow answers between nodes", unit: "reqps", width: 8,
			description: "Requests that also went to a second node, because the owner of the data was late.",
			queries:     []query{{`sum by (instance, reason) (rate(glimpse_peer_hedged_requests_total` + rate + `))`, "{{instance}} {{reason}}"}},
		},
		{
			title: "Reads around a slow or failing store", unit: "reqps", width: 8,
			queries: []query{
				{`sum by (instance) (rate(glimpse_origin_detours_total` + rate + `))`, "{{instance}}: other node"},
				{`sum by (instance) (rate(glimpse_origin_copy_changes_total` + rate + `))`, "{{instance}}: other copy"},
			},
		},
		{
			title: "Requests that wait for buffers", unit: "short", width: 8,
			description: "If requests wait all the time, increase cache.memory.size.",
			queries:     []query{{`sum by (instance) (glimpse_cache_buffers{state="waited_for"})`, "{{instance}}"}},
		},
	}},
	{"Is it healthy?", []panel{
		{
			title: "Nodes", unit: "short", width: 8,
			description: "Nodes that answer Prometheus, and nodes that the cluster sees, by their state.",
			queries: []query{
				{`sum(up)`, "up"},
				{`count(up) - sum(up)`, "down"},
				{`max by (state) (glimpse_members)`, "{{state}}"},
			},
		},
		{
			title: "Failed requests", unit: "reqps", width: 8, stack: true,
			description: "Answers with a status of 500 or above. glimpse transfers and the log have the reasons.",
			queries:     []query{{requests(`, result="failed"`), "{{route}}"}},
		},
		{
			title: "Faults", unit: "short", width: 8,
			description: "Everything here should be 0.",
			queries: []query{
				{`max by (store) (glimpse_store_unavailable)`, "store {{store}} unavailable"},
				{`max by (store) (glimpse_store_refuses_writes)`, "store {{store}} full or read-only"},
				{`max by (instance) (glimpse_cache_disk_failing)`, "cache disk of {{instance}} failing"},
				{`max by (instance) (glimpse_cache_disk_full)`, "cache disk of {{instance}} full"},
				{`max(glimpse_missed_nodes)`, "missed nodes"},
				{`max(glimpse_damaged_locations)`, "damaged copies in the stores"},
				{`sum by (source) (increase(glimpse_chunk_verify_failures_total` + rate + `))`, "damaged chunks from {{source}}"},
				{`sum(increase(glimpse_registry_stale_total` + rate + `))`, "records read during an outage of the database"},
				{`sum by (target) (increase(glimpse_events_dropped_total` + rate + `))`, "lost events for {{target}}"},
				{`sum by (instance, service) (increase(glimpse_service_failures_total` + rate + `)) > 0`, "failed runs of {{service}} on {{instance}}"},
			},
		},
		{
			title: "Failed requests between nodes", unit: "reqps", width: 6,
			description: "A few are normal when a node stops.",
			queries:     []query{{`sum by (instance, reason) (rate(glimpse_peer_request_failures_total` + rate + `)) > 0`, "{{instance}}: {{reason}}"}},
		},
		{
			title: "Memory", unit: "bytes", width: 6,
			queries: []query{{`sum by (instance) (process_resident_memory_bytes)`, "{{instance}}"}},
		},
		{
			title: "Processor cores in use", unit: "short", width: 6,
			queries: []query{{`sum by (instance) (rate(process_cpu_seconds_total` + rate + `))`, "{{instance}}"}},
		},
		{
			title: "Open files", unit: "percentunit", width: 6,
			description: "Share of the limit (LimitNOFILE in systemd). Each connection needs one.",
			queries:     []query{{`sum by (instance) (process_open_fds) / sum by (instance) (process_max_fds)`, "{{instance}}"}},
		},
	}},
	{"How is it used?", []panel{
		{
			title: "Requests by operation", unit: "reqps", width: 8, stack: true,
			queries: []query{{requests(""), "{{route}}"}},
		},
		{
			title: "Downloads by node", unit: "binBps", width: 8, stack: true,
			description: "The load balancer should share them evenly.",
			queries:     []query{{`sum by (instance) (rate(glimpse_sent_bytes_total` + rate + `))`, "{{instance}}"}},
		},
		{
			title: "Imports", unit: "short", width: 8,
			queries: []query{
				{`sum by (method, result) (increase(glimpse_import_seconds_count` + rate + `))`, "{{method}}: {{result}}"},
				{`sum(glimpse_imports_running)`, "running or waiting"},
				{`max(glimpse_imports_waiting)`, "waiting for a slot"},
			},
		},
	}},
	{optionalRow, slices.Concat(featurePanels(direct, "direct"), featurePanels(compression, "compressed"), []panel{{
		title: "Nodes that get no direct downloads", unit: "short", width: 24, stack: true,
		description: "The clients of a network did not reach these nodes, or refused their certificate. glimpse top has the remedy.",
		queries:     []query{{`max by (instance, network, cause) (glimpse_direct_withdrawn)`, "{{instance}} for {{network}}: {{cause}}"}},
	}})},
}

// optionalRow is closed at first, because only some clouds use its features.
const optionalRow = "Are downloads direct and compressed?"

// featurePanels returns the share of the downloads that have used a feature, and the reasons of the others.
func featurePanels(f feature, adjective string) []panel {
	return []panel{
		{
			title: "Share of " + adjective + " downloads", unit: "percentunit", width: 8,
			description: "In the hour before each point, without the downloads for which the feature is not meant. Select all nodes.",
			queries:     []query{{f.share("[1h]"), "{{job}}"}},
		},
		{
			title: "Why downloads were not " + adjective, unit: "short", width: 16, table: true,
			description: "Downloads in the shown time, by reason. The address is the one that the named node saw.",
			queries:     []query{{f.reasons("[$__range]"), ""}},
		},
	}
}

// firstByte returns the time in which a share of the downloads begins.
func firstByte(share string) string {
	return `histogram_quantile(` + share + `, sum by (le) (rate(glimpse_first_byte_seconds_bucket` + rate + `)))`
}

// requests returns the rates of the routes in use. The argument has further matchers.
func requests(matchers string) string {
	return `sum by (route) (rate(glimpse_http_requests_total{route!~"/.*"` + matchers + `}` + rate + `)) > 0`
}

// checkPanels returns an error for each metric or label that does not exist.
func (v inventory) checkPanels(rows []row) error {
	var errs []error
	for _, r := range rows {
		for _, p := range r.panels {
			for _, q := range p.queries {
				if err := v.check(q.expr, q.legend); err != nil {
					errs = append(errs, fmt.Errorf("panel %s: %w", p.title, err))
				}
			}
		}
	}
	return errors.Join(errs...)
}

type object = map[string]any

// selected are the matchers of the variables of the dashboard.
const selected = `job=~"$job", instance=~"$instance"`

var datasource = object{"type": "prometheus", "uid": "${datasource}"}

// panelHeight is the height of a panel in units of Grafana.
const panelHeight = 8

// encodeDashboard returns the dashboard in the format that Grafana imports.
func encodeDashboard(rows []row) ([]byte, error) {
	var panels []object
	id, y := 0, 0
	for _, r := range rows {
		id++
		head := object{
			"id": id, "type": "row", "title": r.question, "collapsed": false, "panels": []any{}, "gridPos": object{"x": 0, "y": y, "w": 24, "h": 1},
		}
		panels = append(panels, head)
		first := len(panels)
		y++
		x := 0
		for _, p := range r.panels {
			if x+p.width > 24 {
				x, y = 0, y+panelHeight
			}
			one := p.encode()
			id++
			one["id"], one["gridPos"] = id, object{"x": x, "y": y, "w": p.width, "h": panelHeight}
			panels = append(panels, one)
			x += p.width
		}
		y += panelHeight
		if r.question == optionalRow { // a closed row contains its panels
			head["collapsed"], head["panels"], panels = true, slices.Clone(panels[first:]), panels[:first]
		}
	}
	b, err := json.MarshalIndent(object{
		"uid": "glimpse", "title": "Glimpse", "description": "Image service: generated by go generate ./cmd/packages/monitoring", "tags": []string{"glimpse", "openstack"},
		"schemaVersion": 39, "editable": true, "graphTooltip": 1, "refresh": "1m", "time": object{"from": "now-6h", "to": "now"},
		"annotations": object{"list": []any{}},
		"templating": object{"list": []object{
			{"name": "datasource", "label": "Prometheus", "type": "datasource", "query": "prometheus"},
			variable("job", "Cluster", `label_values(glimpse_sent_bytes_total, job)`),
			variable("instance", "Node", `label_values(glimpse_sent_bytes_total{job=~"$job"}, instance)`),
		}},
		"panels": panels,
	}, "", "  ")
	return append(b, '\n'), err
}

// variable returns a selection of the values of a label.
func variable(name, label, query string) object {
	return object{
		"name": name, "label": label, "type": "query", "datasource": datasource, "query": object{"query": query, "refId": name}, "definition": query,
		"refresh": 2, "sort": 1, "multi": true, "includeAll": true, "current": object{"text": []string{"All"}, "value": []string{"$__all"}},
	}
}

func (p panel) encode() object {
	var targets []object
	for i, q := range p.queries {
		targets = append(targets, object{"refId": string(rune('A' + i)), "datasource": datasource, "expr": withMatchers(q.expr, selected), "legendFormat": q.legend})
	}
	if p.table {
		return p.encodeTable(targets[0])
	}
	custom := object{"fillOpacity": 10, "showPoints": "auto"}
	if p.stack {
		custom["fillOpacity"], custom["stacking"] = 40, object{"mode": "normal", "group": "A"}
	}
	return object{
		"type": "timeseries", "title": p.title, "description": p.description, "datasource": datasource, "targets": targets,
		"fieldConfig": object{"defaults": object{"unit": p.unit, "min": 0, "custom": custom}, "overrides": []any{}},
		"options":     object{"legend": object{"displayMode": "list", "placement": "bottom", "showLegend": true, "calcs": []string{}}, "tooltip": object{"mode": "multi", "sort": "desc"}},
	}
}

// encodeTable returns a table of reasons, the most frequent first.
func (p panel) encodeTable(target object) object {
	target["format"], target["instant"] = "table", true
	columns := object{
		"excludeByName": object{"Time": true, "expected": true},
		"indexByName":   object{"Value": 0, "reason": 1, "remedy": 2, "address": 3, "instance": 4, "job": 5},
		"renameByName":  object{"Value": "downloads", "instance": "node", "job": "cluster"},
	}
	custom := object{"inspect": true, "cellOptions": object{"type": "auto", "wrapText": true}}
	return object{
		"type": "table", "title": p.title, "description": p.description, "datasource": datasource, "targets": []object{target},
		"fieldConfig":     object{"defaults": object{"unit": p.unit, "custom": custom}, "overrides": []any{}},
		"transformations": []object{{"id": "organize", "options": columns}},
		"options":         object{"showHeader": true, "sortBy": []object{{"displayName": "downloads", "desc": true}}},
	}
}
