package main

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"
	"text/template"
)

//go:embed chart.svg.tmpl
var chartText string

var chartTemplate = template.Must(template.New("chart").Parse(chartText))

// chart shows Glimpse beside another program. In each group, a shorter bar is better.
type chart struct {
	File, Title string
	Groups      []barGroup
}

// barGroup contains bars with the same scale.
type barGroup struct {
	Title, Unit string
	Bars        []bar // the first one is that of the other program
}

// bar shows a figure. figures.go describes the names.
type bar struct {
	Label, Figure string
	Limit         float64 // the best possible result, drawn as a mark; 0: none
}

// charts lists the pictures of the manual. A line of text has room for 80 characters, and a label for 26.
var charts = []chart{
	{"scale.svg", "Until 32 clients have a new image of 64 MiB", []barGroup{
		{"Each server has 50 Mbit/s. A mark shows the limit of these links.", "s", []bar{
			{Label: "one Glance", Figure: "scale-64mib-4/glance-last-client"},
			stormBar("64mib-4"), stormBar("64mib-8"), stormBar("64mib-16"), stormBar("64mib-32"),
		}},
	}},
	{"balancer.svg", "Until the last client has the image, with links of 100 Mbit/s", []barGroup{
		{"48 clients, a compressed image of 16 MiB", "s", []bar{
			{Label: "one Glance", Figure: "balancer/glance-48-clients-compressed-image/seconds*0.75"},
			{Label: "4 Glimpse nodes", Figure: "balancer/4-nodes-48-clients-compressed-image/seconds*0.75"},
		}},
		{"12 clients, a raw disk of 128 MiB, of which five sixths are zeros", "s", []bar{
			{Label: "one Glance", Figure: "balancer/glance-12-clients-raw-disk/seconds*1.5"},
			{Label: "4 Glimpse nodes", Figure: "balancer/4-nodes-12-clients-raw-disk/seconds*1.5"},
		}},
	}},
	{"sites.svg", "12 guests boot at two sites that lack the image, behind links of 100 Mbit/s", []barGroup{
		{"Until the last guest has its disk", "s", []bar{
			{Label: "Glance", Figure: "sites/first-boots-until-the-last-disk-exists-glance"},
			{Label: "Glimpse", Figure: "sites/first-boots-until-the-last-disk-exists-glimpse"},
		}},
		{"Traffic of the busier site, for a disk of 512 MiB of which five sixths are zeros", "MiB", []bar{
			{Label: "Glance", Figure: "sites/first-boots-wan-of-the-busier-site-glance"},
			{Label: "Glimpse", Figure: "sites/first-boots-wan-of-the-busier-site-glimpse"},
		}},
	}},
	{"boot.svg", "Time that a guest waits for a new image with 2 GiB of data", []barGroup{
		{"Link of 1 Gbit/s", "s", []bar{
			{Label: "curl and qemu-img convert", Figure: "boot-2gib/1-gbit-s-download-and-conversion"},
			{Label: "instant boot, first guest", Figure: "boot-2gib/1-gbit-s-first-boot"},
			{Label: "instant boot, later guests", Figure: "boot-2gib/1-gbit-s-later-boot"},
		}},
		{"Link of 100 Mbit/s", "s", []bar{
			{Label: "curl and qemu-img convert", Figure: "boot-2gib/100-mbit-s-download-and-conversion"},
			{Label: "instant boot, first guest", Figure: "boot-2gib/100-mbit-s-first-boot"},
			{Label: "instant boot, later guests", Figure: "boot-2gib/100-mbit-s-later-boot"},
		}},
	}},
}

// stormBar shows the duration of the first storm of a scaleRow.
func stormBar(name string) bar {
	r := scaleRows[slices.IndexFunc(scaleRows, func(r scaleRow) bool { return r.name == name })]
	return bar{fmt.Sprint(r.nodes, " Glimpse nodes"), scalePrefix + name + "/last-client", r.leastSeconds(true)}
}

// Sizes in a chart, in pixels.
const (
	longestBar = 390
	rowHeight  = 26
	groupSpace = 12
)

// chartRow is the title of a group, or a bar.
type chartRow struct {
	Y             int
	Label, Result string
	Width         int // 0 for a title
	Mark          int // the position of the limit, or 0
	Peer          bool
}

// draw returns the chart as SVG, or the names of the figures that have no result.
func (c chart) draw(all figures) (svg string, missing []string, err error) {
	var rows []chartRow
	y := rowHeight
	for _, g := range c.Groups {
		y += groupSpace
		rows = append(rows, chartRow{Y: y, Label: g.Title})
		numbers, most := make([]float64, len(g.Bars)), 0.0
		for i, b := range g.Bars {
			f, ok := all.find(b.Figure)
			if !ok {
				missing = append(missing, b.Figure)
			}
			numbers[i], most = f.number, max(most, f.number)
		}
		for i, b := range g.Bars {
			y += rowHeight
			result := formatNumber(numbers[i]) + " " + g.Unit
			if b.Limit > 0 {
				result += fmt.Sprintf(" (limit: %s %s)", formatNumber(b.Limit), g.Unit)
			}
			rows = append(rows, chartRow{y, b.Label, result, max(1, int(numbers[i]/most*longestBar)), int(b.Limit / most * longestBar), i == 0})
		}
		y += rowHeight
	}
	if len(missing) > 0 {
		return "", missing, nil
	}
	var out strings.Builder
	if err := chartTemplate.Execute(&out, map[string]any{"Title": c.Title, "Rows": rows, "Height": y + groupSpace}); err != nil {
		return "", nil, fmt.Errorf("%s: %w", c.File, err)
	}
	return out.String(), nil, nil
}
