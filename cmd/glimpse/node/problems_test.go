package node

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/reports/history"
)

func TestExpiringCertificatesAreReportedAndPreventNoStart(t *testing.T) {
	dir := t.TempDir()
	write := func(name string, days int) string {
		file := filepath.Join(dir, name)
		testkit.Must(t, os.WriteFile(file, testkit.CertificateUntil(t, name, days), 0o600))
		return file
	}
	server, soon := write("server", -2), write("soon", 27)
	sets := []string{
		"listen.tls.address=127.0.0.1:0", "listen.tls.cert=" + server, "listen.tls.key=" + server, "listen.tls.client_ca=" + write("ca", 29),
		"stores.main.type=file", "stores.web.type=http", "stores.web.ca_file=" + soon, "default_store=main",
		"notifications.webhook_url=https://127.0.0.1:1", "notifications.webhook_ca_file=" + soon,
	}
	var log, checkLog testkit.Log
	requests := make(chan struct{})
	n := startReloadable(t, slog.New(slog.NewTextHandler(&log, nil)), "", sets, Reload{Requests: requests, Level: new(slog.LevelVar)})
	_, checkErr := Check(t.Context(), n.config, slog.New(slog.NewTextHandler(&checkLog, nil)), false)
	testkit.Must(t, checkErr)
	testkit.WaitUntil(t, "the log has the warnings", func() bool { return log.Count("needs to be renewed") == 3 })
	reasons := func() string { return strings.Join(n.status.NodeReport().Reasons, "\n") }
	_, metrics := n.get("ops/metrics")
	for _, want := range []string{"listen.tls.cert has expired", "stores.web.ca_file expires", "notifications.webhook_ca_file expires"} {
		key, _, _ := strings.Cut(want, " ")
		if !strings.Contains(reasons(), want) || checkLog.Count(want) != 1 || !strings.Contains(metrics, `_seconds{key="`+key+`"}`) {
			t.Errorf("%s: the page has %q, and the check has %q", want, reasons(), checkLog.String())
		}
	}
	if strings.Contains(reasons(), "client_ca") || !strings.Contains(metrics, `{key="listen.tls.client_ca"} 2.5`) {
		t.Errorf("a certificate for 29 days needs only a metric: %s", reasons())
	}

	write("server", 90)
	write("soon", 90)
	requests <- struct{}{}
	testkit.WaitUntil(t, "the listener has the new certificate", func() bool { return !strings.Contains(reasons(), "listen.tls") })
	if !strings.Contains(reasons(), "stores.web.ca_file") {
		t.Error("the problem has ended, but the store still uses the previous file")
	}
}

func TestRoomOfDiskCacheChangesInLargeSteps(t *testing.T) {
	var r diskRoom
	for _, step := range []struct {
		available int64
		want      diskRoom
	}{
		{850, diskRoom{}},
		{700, diskRoom{limited: true, bytes: 700}},
		{800, diskRoom{limited: true, bytes: 700}},
		{490, diskRoom{limited: true, bytes: 490, full: true}},
		{550, diskRoom{limited: true, bytes: 490, full: true}},
		{-30, diskRoom{limited: true, full: true}},
		{610, diskRoom{limited: true, bytes: 610}},
		{5000, diskRoom{}},
	} {
		if r = r.next(diskMeasurement{memory: 100, size: 1000, possible: 5000, available: step.available}); r != step.want {
			t.Errorf("with %d bytes: %+v", step.available, r)
		}
	}
	// A cache that may fill its whole file system is no problem.
	if r = r.next(diskMeasurement{memory: 100, size: 1000, possible: 300, available: 290}); r != (diskRoom{limited: true, bytes: 290}) {
		t.Errorf("in a small file system: %+v", r)
	}
}

func TestProblemsBecomeEventsWhileNobodyLooks(t *testing.T) {
	file := filepath.Join(t.TempDir(), "disabled")
	n := startNode(t, discardLog(), "api.disable_by_file_path="+file)
	waitForEvent := func(kind string) {
		testkit.WaitUntil(t, "the history has the event "+kind, func() bool {
			return slices.ContainsFunc(n.activity.History.LastEvents(10), func(e history.Event) bool {
				return e.Kind == kind && e.Problem == "out_of_service" && e.Text == "disabled by file"
			})
		})
	}
	testkit.Must(t, os.WriteFile(file, nil, 0o600))
	waitForEvent(history.ProblemBegan)
	n.waitFor("ops/metrics", 200, "\nglimpse_status_level 2")
	testkit.Must(t, os.Remove(file))
	waitForEvent(history.ProblemEnded)
}
