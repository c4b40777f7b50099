//go:build long

package faults

import "testing"

// See TestToolsExplainIncidents. -run 'EachIncident/small-cache' chooses a row.
func TestToolsExplainEachIncident(t *testing.T) { runIncidents(t, incidents) }
