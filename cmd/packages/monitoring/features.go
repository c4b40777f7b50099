package main

import "strconv"

// feature has the metrics of direct downloads or of compression. The alert and the dashboard use the same expressions.
type feature struct{ used, skipped, info string }

var (
	direct      = feature{"glimpse_direct_arrivals_total", "glimpse_direct_skipped_total", "glimpse_direct_skipped_info"}
	compression = feature{"glimpse_compression_downloads_total", "glimpse_compression_skipped_total", "glimpse_compression_skipped_info"}
)

// mistakes returns the skipped downloads of each node and reason in a period, without the expected reasons.
func (f feature) mistakes(period string) string {
	return `increase(` + f.skipped + period + `) and ignoring (expected, remedy, address) ` + f.info + `{expected="false"}`
}

// share returns the share of each cluster's downloads that have used the feature.
func (f feature) share(period string) string {
	used := `sum by (job) (increase(` + f.used + period + `))`
	return used + ` / (` + used + `
  + (sum by (job) (` + f.mistakes(period) + `) or ` + used + ` * 0))`
}

// reasons returns the skipped downloads of each cluster and reason. The labels instance, remedy and address are those of the
// node that has skipped the most.
func (f feature) reasons(period string) string {
	byNode := f.info + `{expected="false"} * ignoring (expected, remedy, address) group_left () increase(` + f.skipped + period + `)`
	return `topk by (job, reason) (1, ` + byNode + `) * 0 + on (job, reason) group_left () round(sum by (job, reason) (` + byNode + `)) > 0`
}

// mainReason returns a template for an alert that describes the most frequent reason. As labels of the alert, a changed reason
// or address would end the alert and begin another one.
func (f feature) mainReason(period string) string {
	query := `topk(1, ` + withMatchers(f.reasons(period), "job=%[1]q") + `)`
	return `{{ range printf ` + strconv.Quote(query) + ` $labels.job | query }}The most frequent reason is {{ .Labels.reason }}` +
		`{{ if .Labels.address }} ({{ .Labels.instance }} saw the address {{ .Labels.address }}){{ end }}: {{ .Labels.remedy }}. {{ end }}`
}
