package api

import (
	"testing"

	"glimpse/proxy/reports/hostreport"
)

// The report counts although the hold fails: guests may wait for the same reason.
func TestOnlyHostsReportWaitingGuests(t *testing.T) {
	var table hostreport.Table
	n := newNode(t, func(c *Config) { c.HostReports = &table })
	const hold = "/glimpse/v1/images/5a3c2a0e-6c2c-4c6b-8f0a-2f6d3c1f7a11/holds/"
	report := hostreport.Report{Waiting: 1}.String()
	for _, method := range []string{"PUT", "DELETE"} {
		n.request(memberToken, method, hold+"member", "", hostreport.Header, report)
		n.request(novaToken, method, hold+method, "", hostreport.Header, report)
		n.request(novaToken, method, hold+"earlier-version", "")
	}
	got := table.List()
	hostreport.Sort(got)
	if len(got) != 2 || got[0].Name != "DELETE" || got[1].Name != "PUT" {
		t.Errorf("%+v", got)
	}
}
