package history

import (
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/base/vfs/faultfs"
	"glimpse/registry/base/vfs/memfs"
)

func (l testLog) ofChanges() testLog { return testLog{l.Changes(), l.t, l.stop} }

func TestChangesHaveLimitsAndNoSecrets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, name := memfs.New(1<<30), strings.Repeat("語", 250)+"<\"\t\n"
		l := start(t, fs, "/h", defaults)
		fields := map[string]any{"a": "SECRET", "name": "http://u:SECRET@host/", "visibility": "public"}
		for i := range 1000 {
			fields[fmt.Sprint("property", i)] = "SECRET"
		}
		l.AddChange(Transfer{Image: "x", User: "u", Project: "p"}, "update", name, fields)
		l.AddChange(Transfer{Image: "y"}, "delete", `_name":"other`, nil)
		l.stop()
		changes := start(t, fs, "/h", defaults).ofChanges()
		changes.expect(Query{Names: []string{name, "other"}}, "x")
		got := changes.search(Query{Project: "p"}).Transfers[0]
		var e Edit
		testkit.Must(t, json.Unmarshal([]byte(got.Edit), &e))
		if strings.Contains(got.Edit, "SECRET") || len(got.Edit) > 4096 || len(e.Fields)+e.MoreFields != len(fields) ||
			e.Values["visibility"] != "public" || got.User != "u" {
			t.Errorf("got %+v", got)
		}
	})
}

func TestChangesHaveTheirOwnSpaceAndObeyLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, o := memfs.New(1<<30), Options{Size: 64 << 10, Age: time.Hour}
		l := start(t, fs, "/h", o)
		l.download("kept", Complete)
		for range 200 {
			l.AddChange(Transfer{}, "delete", strings.Repeat("n", 1000), nil)
			time.Sleep(time.Second)
		}
		l.expect(Query{}, "kept")
		if n := len(l.ofChanges().search(Query{}).Transfers); n < 10 || n > 16 {
			t.Errorf("16 KiB hold %d changes", n)
		}
		time.Sleep(o.Age + time.Minute)
		l.AddChange(Transfer{Image: "young"}, "delete", "", nil)
		l.ofChanges().expect(Query{}, "young")
		l.stop()
		start(t, fs, "/h", Options{Age: o.Age})
		time.Sleep(time.Minute)
		if names, _ := fs.ReadDir("/h"); len(names) > 0 {
			t.Errorf("the size 0 leaves %v", names)
		}
	})
}

func TestDroppedChangesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const added = 5000
		fs, o := faultfs.New(memfs.New(1<<30)), Options{Size: 1 << 28, Age: time.Hour}
		fs.SetRule(func(faultfs.Op, string) error { return syscall.EIO })
		l := start(t, fs, "/h", o)
		for range added {
			l.AddChange(Transfer{}, "delete", strings.Repeat("n", 1000), nil)
		}
		fs.SetRule(nil)
		time.Sleep(time.Minute)
		l.stop()
		if a := start(t, fs, "/h", o).ofChanges().search(Query{}); a.Dropped == 0 || a.Dropped+len(a.Transfers) != added {
			t.Errorf("%d changes are kept, and %d dropped", len(a.Transfers), a.Dropped)
		}
	})
}
