package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// These patterns match the parts of a PromQL expression that contain names of metrics and labels. promtool
// checks the rest.
var (
	metricPattern   = regexp.MustCompile(`\b(up|process_\w+|glimpse_\w+)\b(\{(?:[^}"]|"[^"]*")*\})?`)
	matcherPattern  = regexp.MustCompile(`(\w+)(?:=|!=|=~|!~)"[^"]*"`)
	groupingPattern = regexp.MustCompile(`\b(by|on) \(([^)]*)\)`)
	partPattern     = regexp.MustCompile(`\n(or|unless) `)                       // the metrics of each part may have other labels
	templatePattern = regexp.MustCompile(`\{\{ *(?:\$labels\.)?([a-z_]+) *\}\}`) // {{store}} or {{ $labels.store }}
)

// check returns an error for each metric or label in expr that does not exist, and for each label in
// template that the results of expr don't have.
func (v inventory) check(expr, template string) error {
	var errs []error
	var results []string
	for _, part := range partPattern.Split(expr, -1) {
		labels, err := v.checkMetrics(part)
		results, errs = append(results, labels...), append(errs, err)
	}
	for _, m := range templatePattern.FindAllStringSubmatch(template, -1) {
		if m[1] != "end" && !slices.Contains(results, m[1]) { // {{ end }} is an action of the template
			errs = append(errs, fmt.Errorf("the results have no label %s: %s", m[1], expr))
		}
	}
	return errors.Join(errs...)
}

// checkMetrics checks the metrics and labels in expr, and returns the labels of its results.
func (v inventory) checkMetrics(expr string) (results []string, _ error) {
	var errs []error
	var grouping []string
	for _, m := range groupingPattern.FindAllStringSubmatch(expr, -1) {
		labels := strings.Split(m[2], ", ")
		grouping = append(grouping, labels...)
		if m[1] == "by" {
			results = append(results, labels...)
		}
	}
	metrics := metricPattern.FindAllStringSubmatch(expr, -1)
	if len(metrics) == 0 {
		errs = append(errs, fmt.Errorf("no metric in %s", expr))
	}
	for _, m := range metrics {
		labels, ok := v[m[1]]
		if !ok {
			errs = append(errs, fmt.Errorf("there is no metric %s: %s", m[1], expr))
			continue
		}
		used := slices.Clone(grouping)
		for _, l := range matcherPattern.FindAllStringSubmatch(m[2], -1) {
			used = append(used, l[1])
		}
		for _, l := range used {
			if !slices.Contains(labels, l) {
				errs = append(errs, fmt.Errorf("%s has no label %s: %s", m[1], l, expr))
			}
		}
	}
	return results, errors.Join(errs...)
}

// withMatchers adds matchers to all metrics of an expression.
func withMatchers(expr, matchers string) string {
	return metricPattern.ReplaceAllStringFunc(expr, func(metric string) string {
		if name, others, ok := strings.Cut(metric, "{"); ok {
			return name + "{" + matchers + ", " + others
		}
		return metric + "{" + matchers + "}"
	})
}
