package status

import (
	"strconv"
	"strings"
	"testing"

	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/reports/hostreport"
)

func reportedHost(name string, incomplete, waiting uint16, age float64) hostreport.Host {
	r := hostreport.Report{Incomplete: incomplete, Waiting: waiting}
	return hostreport.Host{Name: name, ID: name, Report: r, Age: age}
}

func reportWithHosts(hosts ...hostreport.Host) NodeReport {
	problems := diagnosis.WaitingGuests(hosts)
	details := Details{Ready: true, Reasons: diagnosis.Texts(problems)}
	return NodeReport{Details: details, Hosts: hosts, Problems: problems}
}

func TestStatusNamesHostsOfAllNodes(t *testing.T) {
	r := merge("c", "a", members("a", "b", "old"), map[string]NodeReport{
		"a":   reportWithHosts(reportedHost("h1", 1, 1, 0), reportedHost("calm", 0, 0, 0)),
		"b":   reportWithHosts(reportedHost("h2", 2, 1, 0), reportedHost("h3", 1, 0, 0)),
		"old": reportWithHosts(),
	})
	if len(r.Problems) != 1 || !strings.Contains(r.Problems[0].Text, "on h1, h2:") || !r.Works || r.Limited {
		t.Errorf("problems: %+v", r.Problems)
	}
	if len(r.Notes) != 1 || !strings.HasSuffix(r.Notes[0].Text, "on h1, h2, h3") || len(r.Hosts) != 3 {
		t.Errorf("notes %+v, hosts %+v", r.Notes, r.Hosts)
	}
}

func TestNewestReportOfHostCounts(t *testing.T) {
	for incomplete := range 2 {
		r := merge("c", "a", members("a", "b"), map[string]NodeReport{
			"a": reportWithHosts(reportedHost("h", 1, 1, 20)),
			"b": reportWithHosts(reportedHost("h", uint16(incomplete), 0, 3)),
		})
		if r.Level != diagnosis.OK || len(r.Problems) > 0 || len(r.Notes) != incomplete {
			t.Errorf("problems %+v, notes %+v", r.Problems, r.Notes)
		}
	}
}

func TestReportWithManyHostsFitsAndKeepsWaitingOnes(t *testing.T) {
	hosts := []hostreport.Host{}
	for i := range 1000 {
		hosts = append(hosts, reportedHost(strconv.Itoa(i), 1, uint16(i/999), 0))
	}
	local := func() NodeReport { return reportWithHosts(hosts...) }
	c := NewCollector(Config{Local: local, Warnings: &Warnings{}})
	defer c.Close()
	b, err := c.Encode(4 << 10)
	if err != nil {
		t.Fatal(err)
	}
	if r, err := Decode(b); err != nil || r.Hosts[0].Name != "999" || len(r.Hosts)+r.MoreHosts != len(hosts) {
		t.Errorf("%s, %v", b, err)
	}
}
