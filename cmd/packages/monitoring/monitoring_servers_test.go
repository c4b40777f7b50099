//go:build servers

package main

import (
	"os"
	"strings"
	"testing"

	"glimpse/bench/testenv"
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
