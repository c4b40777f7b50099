package status

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestTransfersShowTheirClientsAndOnlyKnownFigures(t *testing.T) {
	anna := Client{Address: "10.0.0.1", User: "u1", UserName: "anna", Project: "p1", ProjectName: "web"}
	const who = "10.0.0.1, user anna, project web"
	running := func(kind string, done, size, rate, idle int64) Transfer {
		c := anna
		c.Done, c.Size, c.Rate, c.Idle = done<<20, size<<20, rate<<10, idle
		return NewTransfer("id", "debian", kind, c)
	}
	for want, single := range map[string][]Transfer{
		// The client's buffer can hold much of the rest.
		"1 x download: 85 % of 64 MiB, 20 KiB/s debian " + who: {running(Download, 55, 64, 20, 0)},
		"1 x download: 50 % of 1.0 GiB, 1.0 MiB/s, about 8 min left debian " + who: {
			running(Download, 512, 1024, 1024, 0),
		},
		"1 x download: 50 % of 1.0 GiB, no data for 40 s debian " + who:        {running(Download, 512, 1024, 0, 40)},
		"1 x upload: 50 % of 20 MiB, 1.0 MiB/s, about 10 s left debian " + who: {running(Upload, 10, 20, 1024, 0)},
		"1 x upload: 1.0 MiB/s debian " + who:                                  {running(Upload, 10, -1, 1024, 0)},
		"2 x download: 30 KiB/s debian 50 % of 64 MiB, 20 KiB/s " + who + " 25 % of 64 MiB, 10 KiB/s " + who: {
			running(Download, 16, 64, 10, 0), running(Download, 32, 64, 20, 0),
		},
		"2 x partial download: 30 KiB/s debian " + who: {
			running(PartialDownload, 1, 128, 10, 0), running(PartialDownload, 2, 128, 20, 0),
		},
		// from a node of 0.10.0
		"3 x download: 1.0 KiB/s debian": {{Name: "debian", Kind: Download, Count: 3, Done: 1, Size: 192, Rate: 1024}},
	} {
		r := merge("", "a", members("a"), map[string]NodeReport{"a": {Transfers: groupTransfers(single)}})
		if got := strings.Join(strings.Fields(strings.Join(transferRows(r), " ")), " "); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestStormNamesItsOldestClients(t *testing.T) {
	reports := map[string]NodeReport{}
	for i, node := range []string{"a", "b"} {
		var single []Transfer
		for age := i; age < 100; age += 2 {
			single = append(single, NewTransfer("id", "", Download, Client{Age: int64(age), Size: 10}))
		}
		reports[node] = NodeReport{Transfers: groupTransfers(single)}
	}
	sum := merge("c", "a", members("a", "b"), reports).Transfers[0]
	var got []string
	for _, c := range sum.Clients {
		got = append(got, fmt.Sprint(c.Node, c.Age))
	}
	if !slices.Equal(got, []string{"b99", "a98", "b97", "a96", "b95"}) || sum.Count != 100 || sum.Size != 1000 {
		t.Errorf("%v of %+v", got, sum)
	}
	if reports["a"].Transfers[0].Clients[0].Node != "" { // parallel requests share the reports
		t.Error("merge has changed the report of a node")
	}
}
