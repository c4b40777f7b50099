// Reads status.json every few seconds and shows it. The meaning of the fields is documented in
// report.go. All texts become text nodes, so names of images can't contain markup.

const timeout = 8000 // for one request, in ms
const retry = 2000
const weekInterval = 60000 // the week needs the history of each node
const nodesPerZone = 8

// --- drawing -------------------------------------------------------------------------------------

// el returns a description, not an element of the page. Only draw can show it.
const el = (tag, attrs, ...children) => ({ tag, attrs: attrs ?? {}, children })

// draw makes the content of an element equal to a description. It changes only what differs, so that
// the focus, selected text and the position of a screen reader stay.
function draw(parent, ...description) {
	const wanted = description.flat(Infinity).filter(x => x != null && x !== false && x !== "")
	wanted.forEach((x, i) => {
		let node = parent.childNodes[i]
		if (typeof x !== "object") {
			if (node?.nodeType !== Node.TEXT_NODE) {
				const text = document.createTextNode("")
				node ? node.replaceWith(text) : parent.append(text)
				node = text
			}
			if (node.data !== String(x)) node.data = x
			return
		}
		if (node?.localName !== x.tag) {
			const svg = x.tag === "svg" || parent.namespaceURI.endsWith("svg")
			const made = document.createElementNS(svg ? "http://www.w3.org/2000/svg" : "http://www.w3.org/1999/xhtml", x.tag)
			node ? node.replaceWith(made) : parent.append(made)
			node = made
		}
		for (const name of node.getAttributeNames()) if (x.attrs[name] == null) node.removeAttribute(name)
		for (const [name, value] of Object.entries(x.attrs)) {
			if (value != null && node.getAttribute(name) !== String(value)) node.setAttribute(name, value)
		}
		draw(node, x.children)
	})
	while (parent.childNodes.length > wanted.length) parent.lastChild.remove()
}

const find = id => document.getElementById(id)

// --- values --------------------------------------------------------------------------------------

function bytes(n) {
	const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"]
	let i = 0
	for (; n >= 1000 && i < units.length - 1; i++) n /= 1024
	return `${i === 0 || n >= 99.5 ? Math.round(n) : n.toPrecision(2)} ${units[i]}`
}

const rate = n => bytes(n) + "/s"

function duration(seconds) {
	const units = [["day", 86400], ["h", 3600], ["min", 60], ["s", 1]]
	const i = Math.max(0, units.findIndex(([, size]) => seconds >= size))
	const [name, size] = seconds < 1 ? units[3] : units[i]
	const n = Math.floor(seconds / size)
	const text = `${n} ${name === "day" && n !== 1 ? "days" : name}`
	const rest = i < 2 && Math.floor(seconds % size / units[i + 1][1])
	return rest ? `${text} ${rest} ${units[i + 1][0]}` : text
}

// percent never rounds up to 100 %.
function percent(ratio) {
	const n = ratio * 100
	return (n >= 99 && n < 100 ? Math.floor(n * 10) / 10 : Math.floor(n)) + " %"
}

const count = (n, one, many) => `${n} ${n === 1 ? one : many}`
const clock = time => new Date(time).toLocaleTimeString([], { hourCycle: "h23" })
const dayAndClock = time => new Date(time).toLocaleString([], { weekday: "short", hour: "2-digit", minute: "2-digit", hourCycle: "h23" })
const bar = (value, max) => max > 0 && el("progress", { max, value: Math.min(value, max), "aria-hidden": "true" })

const someNames = names => names.slice(0, 5).join(", ") + (names.length > 5 ? ` and ${names.length - 5} more` : "")
const noneSinceStart = r =>
	el("p", { class: "quiet" }, r.uncounted_nodes ? "None on the nodes that answer." : "None since the nodes started.")

// --- sections ------------------------------------------------------------------------------------

const levels = {
	ok: { mark: "✔", name: "All is well" },
	attention: { mark: "⚠", name: "Needs attention", style: "warn" },
	failing: { mark: "✖", name: "Users fail", style: "bad" },
}

function showHealth(r) {
	const { mark, name } = levels[r.level]
	document.title = `${mark} ${name} – Glimpse`
	find("health").className = r.level
	draw(find("level"), `${mark} ${name}`)
	draw(find("summary"), r.summary)
	const entries = r.problems.concat((r.notes || []).map(n => ({ ...n, level: "ok" })))
	entries.sort((a, b) => (b.level === "failing") - (a.level === "failing"))
	find("problems").hidden = entries.length === 0
	draw(find("problems"), entries.map(p => el("li", null,
		el("span", { class: `mark ${levels[p.level].style ?? ""}` },
			p.level === "ok" ? "ℹ" : levels[p.level].mark),
		el("strong", null, someNames(p.nodes)), ": ", p.text)))
}

function showFirstSteps(r) {
	draw(find("address"), r.api_url && ["Image API: ", el("code", null, r.api_url)])
	find("first").hidden = !r.first_commands
	draw(find("commands"), r.first_commands?.join("\n"))
}

// showCoverage explains why the totals fall when a node stops.
function showCoverage(r) {
	const names = r.uncounted_nodes
	draw(find("coverage"), names && el("span", { class: "warn" },
		`⚠ The totals lack ${someNames(names)}, which ${names.length === 1 ? "does" : "do"} not answer. `),
		r.cluster && "Each running node counts from its own last start.")
}

function showSavings(id, title, s) {
	if (s.clients_bytes === 0) {
		draw(find(id), el("p", null, title), el("p", { class: "big" }, "–"), el("p", { class: "quiet" }, "The running nodes have sent no image data."))
		return
	}
	draw(find(id), el("p", null, title), el("p", { class: "big" }, percent(s.saved_ratio)), bar(s.saved_ratio, 1),
		el("p", { class: "quiet" }, `Clients received ${bytes(s.clients_bytes)}. The image stores sent ${s.stores_bytes ? bytes(s.stores_bytes) : "nothing"}.`))
}

// usage describes the share of the downloads that have used a feature, and the main reason of the others.
function usage(u, verb) {
	const all = u.used + u.skipped, hours = u.period_seconds / 3600
	const period = hours === 1 ? "the last hour" : `the last ${hours} hours`
	const reason = (u.used === 0 || u.skipped > 0) && u.reasons[0] // the rule of mainReason in features.go
	return [
		el("p", { class: "big" }, all > 0 ? percent(u.share) : "–"), all > 0 && bar(u.share, 1),
		el("p", { class: "quiet" }, all > 0 ? `${u.used} of ${count(all, "download", "downloads")} in ${period} ${u.used === 1 ? "was" : "were"} ${verb}.`
			: `No suitable download in ${period}.`),
		reason && el("div", { class: "reason" },
			el("p", null, !reason.expected && "⚠ ", `Most frequent reason, for ${count(reason.count, "download", "downloads")}: `, el("code", null, reason.reason)),
			el("p", null, reason.remedy, "."),
			reason.address && el("p", { class: "quiet" }, `Node ${reason.node} saw the address `, el("code", null, el("bdi", null, reason.address)), ".")),
	]
}

function showFeatures(r) {
	const features = [
		["direct", "Direct downloads", r.direct_downloads, "direct", r.direct_bytes, "went past the load balancer"],
		["compression", "Compression", r.compressed_downloads, "compressed", r.compression_saved_bytes, "stayed off the network"],
	]
	draw(find("features"), features.map(([id, title, u, verb, total, effect]) => {
		const [share, meter, counts, reason] = u ? usage(u, verb) : []
		return (u || total > 0) && el("section", { id, class: "tile", "aria-labelledby": `${id}-title` }, el("h2", { id: `${id}-title` }, title),
			share, meter, counts, total > 0 && el("p", { class: "quiet" }, `Since the start, ${bytes(total)} ${effect}.`), reason)
	}))
}

const steps = 60

// line returns the path of a curve in a box of steps × 100.
function line(values, top, closed) {
	const points = values.map((v, i) => `${steps - values.length + i + 1} ${(100 - 96 * v / top).toFixed(1)}`)
	if (points.length === 1) points.unshift(`${steps - 1} ${points[0].split(" ")[1]}`)
	const path = "M" + points.join("L")
	return closed ? `${path}V100H${steps - Math.max(values.length, 2) + 1}Z` : path
}

function showTraffic(r) {
	const h = r.history, step = h.step_seconds || 1
	const series = [
		["clients", "Clients receive", h.clients_bytes],
		["stores", "Image stores send", h.stores_bytes],
		r.cluster && ["peers", "Between nodes", h.peers_bytes],
	].filter(Boolean).map(([name, label, values]) => ({ name, label, values: values.map(v => v / step) }))
	const top = Math.max(...series.flatMap(s => s.values), 1024)
	const now = s => s.values.at(-1) ?? 0
	const text = series.map(s => `${s.label} ${rate(now(s))}`).join(", ")
	draw(find("traffic"),
		el("div", { class: "plot" },
			el("svg", { viewBox: `0 0 ${steps} 100`, preserveAspectRatio: "none", role: "img", "aria-label": `Traffic of the last 5 minutes. Now: ${text}` },
				series.filter(s => s.values.length).map(s => el("path", { class: s.name, d: line(s.values, top, s.name === "clients") }))),
			el("span", { class: "top small quiet" }, rate(top))),
		el("p", { class: "ends small quiet" }, el("span", null, "5 min ago"), el("span", null, "now")),
		el("ul", { class: "legend" }, series.map(s => el("li", null,
			el("svg", { viewBox: "0 0 28 12", "aria-hidden": "true" }, el("path", { class: s.name, d: s.name === "clients" ? "M1 3H27V12H1Z" : "M0 6H28" })),
			s.label, " ", el("strong", { class: "number" }, rate(now(s)))))))
}

const limits = {
	client: "the clients themselves",
	network: "the network to the clients",
	peer: "other nodes",
	store: "the image stores",
	database: "the database",
	keystone: "Keystone",
	store_writes: "writes to the image stores",
	source: "the servers of imports",
	send_rate: "limits.send_rate",
}

// weekBars returns the path of one bar for each period, in a box of 7 days × 100.
function weekBars(w, height) {
	const day = 86400, width = Math.max(w.step_seconds, 1800) / day
	return w.periods.filter(p => height(p) > 0).map(p => {
		const x = Math.min(7 - (new Date(w.now) - new Date(p.start)) / 1000 / day, 7 - width)
		return `M${x.toFixed(4)} 100v${-Math.max(height(p), 1).toFixed(1)}h${width.toFixed(4)}V100Z`
	}).join("")
}

function showWeek(w) {
	const sum = field => w.periods.reduce((all, p) => all + p[field], 0)
	const top = Math.max(...w.periods.map(p => Math.max(p.clients_bytes, p.stores_bytes)), 1024)
	const series = [
		["week-clients", `Clients received ${bytes(sum("clients_bytes"))}`, p => 96 * p.clients_bytes / top],
		["week-stores", `Image stores sent ${bytes(sum("stores_bytes"))}`, p => 96 * p.stores_bytes / top],
		["week-failures", count(sum("failures"), "transfer failed", "transfers failed"), p => p.failures && 8],
	]
	const since = w.nodes.map(n => new Date(n.since)).sort((a, b) => a - b)[0]
	draw(find("week"),
		el("div", { class: "plot" },
			el("svg", { viewBox: "0 0 7 100", preserveAspectRatio: "none", role: "img", "aria-label": series.map(s => s[1]).join(", ") },
				series.map(([name, , height]) => el("path", { class: name, d: weekBars(w, height) }))),
			el("span", { class: "top small quiet" }, `${bytes(top)} in ${duration(w.step_seconds)}`)),
		el("p", { class: "ends small quiet" }, el("span", null, "7 days ago"), el("span", null, "now")),
		el("ul", { class: "legend" }, series.map(([name, text]) => el("li", null,
			el("svg", { viewBox: "0 0 28 12", "aria-hidden": "true" }, el("path", { class: name, d: "M1 3H27V12H1Z" })), text))),
		new Date(w.now) - since < 7 * 86400000 && el("p", { class: "small quiet" }, `The history begins on ${dayAndClock(since)}.`),
		w.missing_nodes.map(n => el("p", { class: "small" }, `⚠ Node ${n.name} is missing, because ${n.reason}.`)))
	draw(find("advice"), w.advice?.length > 0 && [el("h3", null, "Do I need more nodes?"), w.advice.map(a =>
		el("p", null, a.text, el("span", { class: "quiet" },
			` Measured in ${count(a.periods, "quarter hour", "quarter hours")}, last on ${dayAndClock(a.last)}.`)))])
	draw(find("busiest"), w.busiest.length > 0 && [el("h3", null, "The busiest times"), el("ul", { class: "entries" }, w.busiest.map(p => el("li", null,
		el("div", { class: "row" }, el("strong", null, dayAndClock(p.start)),
			el("span", { class: "number" }, `${bytes(p.clients_bytes + p.uploaded_bytes)}, longest transfer ${duration(p.longest_seconds)}`,
				p.failures > 0 && el("span", { class: "bad" }, `, ${p.failures} failed`))),
		p.limit && el("div", { class: "small quiet" }, `${percent(p.limit_share)} of the waits were for ${limits[p.limit] ?? p.limit}.`))))])
}

const states = {
	"ready": "✔ ready", "warming": "◔ warming up", "draining": "◑ draining",
	"not ready": "✖ not ready", "no answer": "✖ no answer", "failed": "✖ failed", "stopped": "✖ stopped", "missing": "✖ missing",
}
const isMissed = n => ["failed", "stopped", "missing"].includes(n.state)
const isBroken = n => isMissed(n) || ["not ready", "no answer"].includes(n.state)

const cell = (label, ...content) => el("td", { "data-label": label, role: "cell" }, content)

// nodeState gives a node with a problem no tick.
function nodeState(n, problems) {
	const has = level => problems.some(p => p.level === level && p.nodes.includes(n.name || n.id))
	if (n.state === "draining" && has("failing")) return el("span", { class: "bad" }, "✖ draining")
	const level = n.state === "ready" && levels[["failing", "attention"].find(has)]
	return level ? el("span", { class: level.style }, `${level.mark} has a problem`)
		: el("span", { class: isBroken(n) ? "bad" : null }, states[n.state] ?? n.state)
}

function nodeRow(n, problems) {
	const d = n.details
	const size = (used, limit) => [bytes(used), limit > 0 && el("span", { class: "quiet limit" }, ` of ${bytes(limit)}`), bar(used, limit)]
	const name = el("th", { scope: "row", role: "rowheader" }, n.name || n.id, n.self && el("span", { class: "quiet note" }, " (this node)"), n.role === "client" && el("span", { class: "quiet note" }, " (client)"))
	const text = nodeState(n, problems)
	if (!d) {
		const more = isMissed(n) && (n.state === "missing" ? ` for ${duration(n.failed_seconds ?? 0)}` : ` ${duration(n.failed_seconds ?? 0)} ago`)
		return el("tr", { role: "row" }, name, el("td", { class: "state", role: "cell", colspan: 7 }, text, more))
	}
	return el("tr", { role: "row" }, name, el("td", { class: "state", role: "cell" }, text, d.activity && el("div", { class: "small quiet" }, d.activity)),
		cell("Running", duration(d.uptime_seconds), el("div", { class: "small quiet" }, d.version)),
		cell("Owns", n.role === "client" ? "–" : percent(n.share)),
		cell("Hits", d.traffic.clients_bytes ? percent(d.traffic.own_cache_bytes / d.traffic.clients_bytes) : "–"),
		cell("Memory", size(d.cache.memory_bytes, d.cache.memory_limit_bytes)),
		cell("Disk", d.cache.disk_size_bytes || d.cache.disk_limit_bytes || d.cache.disk_bytes ? size(d.cache.disk_bytes, d.cache.disk_limit_bytes) : "off"),
		cell("Sent", bytes(d.traffic.clients_bytes)))
}

const openZones = new Set()

function showNodes(r) {
	const zones = [...new Set(r.nodes.map(n => n.zone))]
	const titles = ["Node", "State", "Running for", "Owns", "Cache hits", "Memory cache", "Disk cache", "Sent to clients"]
	draw(find("nodes"), el("table", { role: "table", "aria-labelledby": "nodes-title" },
		el("thead", { role: "rowgroup" }, el("tr", { role: "row" }, titles.map(t => el("th", { scope: "col", role: "columnheader" }, t)))),
		zones.map(zone => {
			const nodes = r.nodes.filter(n => n.zone === zone)
			const shown = openZones.has(zone) ? nodes : nodes.slice(0, nodesPerZone)
			const broken = nodes.filter(isBroken).length
			return el("tbody", { role: "rowgroup" },
				(zones.length > 1 || zone) && el("tr", { role: "row" }, el("th", { class: "zone", colspan: 8, scope: "rowgroup", role: "rowheader" },
					zone ? `Zone ${zone}` : "Without a zone", `: ${count(nodes.length, "node", "nodes")}`, broken > 0 && `, ${broken} not working`)),
				shown.map(n => nodeRow(n, r.problems)),
				shown.length < nodes.length && el("tr", { role: "row" }, el("td", { colspan: 8, role: "cell" },
					el("button", { type: "button", "data-zone": zone }, `Show all ${nodes.length} nodes`))))
		})))
}

document.addEventListener("click", e => {
	const zone = e.target.dataset?.zone
	if (zone == null) return
	openZones.add(zone)
	showNodes(latest)
})

function showStores(r) {
	find("image-stores").hidden = r.stores.length === 0
	draw(find("stores"), el("ul", { class: "entries" }, r.stores.map(s => el("li", null,
		el("div", { class: "row" },
			el("span", null, el("strong", null, s.id), s.zone && el("span", { class: "quiet" }, ` in zone ${s.zone}`), " ",
				s.state === "works" ? "✔ works" : s.state === "unknown" ? s.state : el("span",
					{ class: s.state === "nearly full" ? "warn" : "bad" },
					`⚠ ${s.state}`, r.cluster && ` on ${s.nodes.join(", ")}`)),
			el("span", { class: "number" }, s.capacity_bytes ? `${bytes(s.free_bytes)} of ${bytes(s.capacity_bytes)} free` : "space unknown")),
		bar(s.capacity_bytes - s.free_bytes, s.capacity_bytes)))))
}

function showCopies(r) {
	const stores = r.kept_copies ?? []
	find("kept").hidden = stores.length === 0
	draw(find("copies"), el("ul", { class: "entries" }, stores.map(s => el("li", null,
		el("div", { class: "row" }, el("span", null, el("strong", null, s.store), s.zone && el("span", { class: "quiet" }, ` in zone ${s.zone}`)),
			el("span", { class: "number" },
				s.missing ? `${count(s.missing, "copy", "copies")} missing, ${bytes(s.missing_bytes)}` : "✔ no copy is missing")),
		s.reasons.map(reason => el("div", { class: "small" }, reason.blocked && "⚠ ",
			`${count(reason.images, "image", "images")}: ${reason.text}`,
			reason.blocked && el("span", { class: "quiet" }, ` (such as ${reason.example})`)))))))
}

const kinds = { "upload": ["↑", "upload", "uploads"], "download": ["↓", "download", "downloads"], "partial download": ["↓", "download of a part", "downloads of parts"] }

// who names a client. Without Keystone, a client has only its address.
function who(r, address, c) {
	const user = c.user_name || c.user, project = c.project_name || c.project
	return [
		address,
		user && el("span", { title: c.user }, "user ", el("bdi", null, user)),
		project && el("span", { title: c.project }, "project ", el("bdi", null, project)),
		r.cluster && `on ${c.node}`,
	].filter(Boolean).map((part, i) => [i > 0 && " · ", part])
}

// clientRow has the progress. A sum of several downloads would describe none of them.
function clientRow(r, c) {
	return el("div", { class: "client" },
		el("div", { class: "row" }, el("span", null, who(r, c.address, c)),
			el("span", { class: "number" },
				c.size_bytes > 0 && `${percent(c.done_bytes / c.size_bytes)} of ${bytes(c.size_bytes)}, `,
				c.idle_seconds > 0 ? `no data for ${duration(c.idle_seconds)}` : rate(c.bytes_per_second),
				c.seconds_left > 0 && `, about ${duration(c.seconds_left)} left`)),
		bar(c.done_bytes, c.size_bytes))
}

function showTransfers(r) {
	if (r.transfers.length === 0) {
		draw(find("transfers"), el("p", { class: "quiet" }, "None at the moment."))
		return
	}
	draw(find("transfers"), el("ul", { class: "entries" }, r.transfers.map(t => {
		const [arrow, one, many] = kinds[t.kind] ?? ["", t.kind, t.kind]
		const clients = t.clients ?? [], unnamed = clients.reduce((n, c) => n - c.count, t.count)
		return el("li", null,
			el("div", { class: "row" },
				el("span", null, `${arrow} `, el("strong", null, el("bdi", null, t.name || t.image)),
					t.name && el("span", { class: "small quiet" }, ` ${t.image}`)),
				el("span", { class: "number" }, count(t.count, one, many),
					r.cluster && ` on ${t.nodes.length > 3 ? t.nodes.length + " nodes" : t.nodes.join(", ")}`,
					(clients.length > 1 || unnamed > 0) &&
						[`, ${rate(t.bytes_per_second)}`, t.count > 1 && " together"])),
			clients.map(c => clientRow(r, c)),
			clients.length > 0 && unnamed > 0 && el("div", { class: "client quiet" }, `and ${unnamed} more`))
	}), r.more_transfers > 0 && el("li", { class: "quiet" }, `and ${r.more_transfers} more`)))
}

// showEnded lists transfers that have ended. outcome returns the last lines of an entry.
function showEnded(r, id, all, mark, style, outcome) {
	draw(find(id), all.length === 0 ? noneSinceStart(r) : el("ul", { class: "entries" }, all.map((t, i) => el("li", null,
		el("div", null, el("span", { class: style }, `${mark} ${t.kind}`), " ",
			t.image_name && [el("strong", null, el("bdi", null, t.image_name)), " "],
			el("time", { datetime: t.start, class: "quiet number" }, dayAndClock(t.start))),
		outcome(t, all[i - 1]), el("div", null, who(r, t.client, t)),
		t.image && el("div", { class: "quiet" }, `Image ${t.image}`)))))
}

function showOutcomes(r) {
	showEnded(r, "failures", r.failed_transfers, "✖", "bad", (t, newer) =>
		el("div", null, t.error && t.error === newer?.error ? "The same error"
			: el("bdi", null, t.error ?? `Status ${t.status}`)))
	showEnded(r, "uploads", r.complete_uploads, "✔", null, t =>
		t.bytes > 0 && el("div", { class: "number" },
			`${bytes(t.bytes)} in ${t.seconds < 1 ? "less than 1 s" : duration(t.seconds)}`))
}

const eventKinds = {
	start: ["▶ start"], stop: ["■ stop"], crash: ["✖ crash", "bad"],
	problem_begin: ["⚠ problem begins", "warn"], problem_end: ["✔ problem ends"],
}

// Nodes often report the same event, which then gets one entry.
function showEvents(r) {
	const groups = []
	for (const e of r.events) {
		const last = groups.at(-1)
		const keys = ["kind", "subject", e.problem ? "problem" : "text"]
		const same = last && keys.every(k => last[k] === e[k]) && !last.nodes.includes(e.node)
		if (same && new Date(last.time) - new Date(e.time) < 60000) last.nodes.push(e.node)
		else groups.push({ ...e, nodes: [e.node] })
	}
	draw(find("events"), groups.length === 0 ? el("p", { class: "quiet" }, "None.") : el("ul", { class: "entries" },
		groups.map(e => {
			const [name, style] = eventKinds[e.kind] ?? [e.kind]
			return el("li", null, el("span", { class: style }, name), " ",
				el("time", { datetime: e.time, class: "quiet number" }, dayAndClock(e.time)),
				r.cluster && ` ${e.nodes.sort().join(", ")}`, el("div", null, el("bdi", null, e.text)))
		})))
}

function showWarnings(r) {
	if (r.warnings.length === 0) {
		draw(find("warnings"), noneSinceStart(r))
		return
	}
	draw(find("warnings"), el("ul", { class: "entries" }, r.warnings.map(w => el("li", null,
		el("div", null, el("span", { class: w.level === "error" ? "bad" : null }, w.level === "error" ? "✖ error" : "⚠ warning"), " ",
			el("time", { datetime: w.time, class: "quiet number" }, new Date(w.time).toDateString() === new Date().toDateString() ? clock(w.time) : new Date(w.time).toLocaleString([], { hourCycle: "h23" })),
			r.cluster && ` ${w.node}`, w.count > 1 && el("span", { class: "quiet" }, `, ${w.count} times`)),
		el("div", null, w.message), el("div", { class: "small quiet" }, w.details)))))
}

function showServices(r) {
	const failed = s => s.error ? 0 : 1
	draw(find("services"), el("ul", { class: "services" }, r.services.toSorted((a, b) => failed(a) - failed(b)).map(s => {
		const counts = [[s.seen, "seen"], [s.done, "done"], [s.left, "left for later"]].filter(([n]) => n > 0).map(([n, text]) => `${n} ${text}`)
		if (s.bytes > 0) counts.push(`${bytes(s.bytes)} copied`)
		const state = { running: "▶ running", paused: "‖ paused" }[s.state]
		return el("li", null,
			el("div", { class: "row" }, el("span", null, s.name),
				el("span", { class: "quiet" }, state ?? (s.last_run_seconds < 0 ? "not yet" : `${duration(s.last_run_seconds)} ago`))),
			s.error && el("div", { class: "small" }, el("span", { class: "bad" }, "✖ failed"), r.cluster && ` on ${s.fails_on.join(", ")}`, `: ${s.error}`),
			counts.length > 0 && el("div", { class: "small quiet" }, counts.join(", ")))
	})))
}

// --- updates -------------------------------------------------------------------------------------

let latest, received, timer, weekDue = 0

function show(r) {
	latest = r
	draw(find("place"), r.cluster ? `Cluster ${r.cluster}, seen by node ${r.self}` : `Node ${r.self}`)
	showHealth(r)
	showFirstSteps(r)
	showCoverage(r)
	showSavings("total", "Since the start", r.total)
	showSavings("recent", "Last 5 minutes", r.recent)
	showTraffic(r)
	showFeatures(r)
	showNodes(r)
	showStores(r)
	showCopies(r)
	showTransfers(r)
	showOutcomes(r)
	showEvents(r)
	showWarnings(r)
	showServices(r)
	find("content").hidden = false
}

async function load(file, limit) {
	const response = await fetch(file, { signal: AbortSignal.timeout(limit) })
	if (!response.ok) throw new Error(await response.text())
	return response.json()
}

// forgetPresent removes the values that an old report can't know.
function forgetPresent() {
	const unknown = x => ({ ...x, state: "unknown" })
	latest = { ...latest, nodes: latest.nodes.map(unknown), stores: latest.stores.map(unknown) }
	showNodes(latest)
	showStores(latest)
	draw(find("transfers"), el("p", { class: "quiet" }, "Unknown."))
	find("first").hidden = true
}

function showLost() {
	draw(find("lost"), received ? `✖ No connection to this node since ${clock(received)}. The values below are old.` : "✖ This node does not answer.",
		" The page tries again every 2 seconds.")
	find("lost").hidden = false
	find("health").className = ""
	draw(find("level"), "Unknown")
	draw(find("summary"), "The node does not answer")
	if (latest) forgetPresent()
	draw(find("updated"), "Not connected")
	document.title = "✖ No connection – Glimpse"
}

async function update() {
	clearTimeout(timer)
	const report = await load("status.json", timeout).catch(() => null)
	clearTimeout(timer) // of another update that ran at the same time
	if (!document.hidden) timer = setTimeout(update, report ? report.refresh_seconds * 1000 : retry)
	if (!report) return showLost()
	received = new Date()
	find("lost").hidden = true
	draw(find("updated"), `Updated ${clock(received)}`)
	show(report)
	if (Date.now() < weekDue) return
	weekDue = Date.now() + weekInterval
	const week = await load("week.json", weekInterval / 2).catch(() => null)
	week ? showWeek(week) : draw(find("week"), el("p", { class: "quiet" }, "The history did not arrive. The page tries again in a minute."))
}

// A page in the background sends no requests.
document.addEventListener("visibilitychange", () => document.hidden ? clearTimeout(timer) : update())
update()
