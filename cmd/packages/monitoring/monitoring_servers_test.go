//go:build servers

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/ops/diagnosis"
)

func TestAlertsFireWhenTheyShould(t *testing.T) {
	testenv.Need(t, "promtool")
	const tests = "glimpse-alerts.test.yaml"
	testenv.Run(t, nil, "promtool", "test", "rules", tests)
	text, err := os.ReadFile(tests)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range alerts {
		if !strings.Contains(string(text), `alertname="`+a.name+`"`) {
			t.Errorf("%s has no test for %s", tests, a.name)
		}
	}
}

func TestEachKindFiresOnlyItsAlert(t *testing.T) {
	testenv.Need(t, "promtool")
	rules, err := filepath.Abs("glimpse-alerts.yaml")
	testkit.Must(t, err)
	tests := fmt.Appendf(nil, "rule_files: [%q]\nevaluation_interval: 5m\ntests:", rules)
	for _, e := range diagnosis.Table {
		if e.Alert != "" && measuredKinds[e.Kind] == "" {
			tests = fmt.Appendf(tests, `
  - name: %[1]s
    interval: 1m
    input_series: [{series: 'glimpse_problems{job="glimpse", instance="a", kind="%[1]s"}', values: '0x9 1x100 0x20'}]
    promql_expr_test:
      - {expr: ALERTS, eval_time: 5m}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 105m
        exp_samples: [{labels: '{alertname="%[2]s"}', value: 1}]
      - {expr: ALERTS, eval_time: 130m}`, e.Kind, e.Alert)
		}
	}
	file := filepath.Join(t.TempDir(), "tests.yaml")
	testkit.Must(t, os.WriteFile(file, tests, 0o600))
	testenv.Run(t, nil, "promtool", "test", "rules", file)
}
