package hostreport

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"
)

var waiting, incomplete = Report{Incomplete: 1, Waiting: 1}.String(), Report{Incomplete: 1}.String()

func TestReportsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		table.Add("nova", "a", waiting)
		table.Add("nova", "b", incomplete)
		for _, want := range []int{2, 1, 1, 1, 0} {
			time.Sleep(41 * time.Second)
			if got := table.List(); len(got) != want {
				t.Fatalf("want %d hosts: %+v", want, got)
			}
		}
	})
}

func TestUsersReplaceOnlyTheirReports(t *testing.T) {
	var table Table
	isWaiting := func() bool { return slices.ContainsFunc(table.List(), func(h Host) bool { return h.Waiting > 0 }) }
	table.Add("nova", "a", waiting)
	table.Add("cinder", "a", Report{}.String())
	table.Add("nova", "a", Report{Folder: 7}.String())
	if !isWaiting() {
		t.Error("another user or folder has replaced the report")
	}
	table.Add("nova", "a", Report{}.String())
	if isWaiting() {
		t.Error("the old report stays")
	}
}

func TestInvalidReportsAreIgnored(t *testing.T) {
	var table Table
	for _, text := range []string{"", "x", "folder=1 incomplete=-1 waiting=1", "folder=1 incomplete=1 waiting=65536"} {
		table.Add("nova", "a", text)
	}
	table.Add("nova", strings.Repeat("ä", 255), waiting+" later=1")
	if got := table.List(); len(got) != 1 || len(got[0].Name) > maxName || !utf8.ValidString(got[0].Name) {
		t.Errorf("%+v", got)
	}
}

func TestFullTableTakesOnlyWaitingHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		table.Add("nova", "first", waiting)
		for i := range MaxHosts + 10 {
			table.Add("nova", strconv.Itoa(i), incomplete)
		}
		table.Add("nova", "last", waiting)
		got := table.List()
		Sort(got)
		if len(got) != MaxHosts || got[0].Name != "first" || got[1].Name != "last" {
			t.Errorf("%d hosts: %+v", len(got), got[:2])
		}
	})
}
