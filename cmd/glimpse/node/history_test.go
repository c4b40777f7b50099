package node

import (
	"strings"
	"testing"
)

func TestDoctorsReadsCountNowhere(t *testing.T) {
	t.Parallel()
	n := startNode(t, discardLog())
	n.upload(strings.Repeat("x", 100_000))
	n.examine()
	if r := n.status.Report(t.Context()); r.Total.Stores != 0 || r.Total.Clients != 0 {
		t.Errorf("after the doctor, the status has %+v", r.Total)
	}
}
