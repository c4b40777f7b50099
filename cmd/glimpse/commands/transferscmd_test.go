package commands

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/ops/activity"
	"glimpse/cmd/glimpse/ops/status"
	"glimpse/proxy/reports/history"
)

// get reads the whole answer. headers are pairs of a name and a value.
func (s testService) get(url string, headers ...string) (code int, body string) {
	s.t.Helper()
	q, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, url, nil)
	testkit.Must(s.t, err)
	for pair := range slices.Chunk(headers, 2) {
		q.Header.Set(pair[0], pair[1])
	}
	resp, err := http.DefaultClient.Do(q)
	testkit.Must(s.t, err)
	defer resp.Body.Close()
	b, _ := io.ReadAll(resp.Body) // a cut body is an outcome too
	return resp.StatusCode, string(b)
}

// transfer waits for the only ended transfer that matches. A node records it after the client has its answer.
func (s testService) transfer(flags string) (t activity.Transfer) {
	s.t.Helper()
	testkit.Eventually(s.t, func() (bool, string) {
		text := s.operator("transfers --json "+flags, 0)
		all := decode[activity.Transfers](s.t, text).Transfers
		if len(all) == 1 {
			t = all[0]
		}
		return len(all) == 1 && t.Outcome != "running", flags + ": " + text
	})
	return t
}

// storeFile changes the data of an image. In a node without a disk cache, most of a large image then comes from this file.
func storeFile(t *testing.T, store, id string, change func(path string) error) {
	testkit.Must(t, change(filepath.Join(store, id)))
}

const largeImage = 48 << 20

func TestTransfersExplainDownloadsAndUploads(t *testing.T) {
	key := strings.Repeat("k", 32)
	s := startTestNode(t, "cache.disk.size=0", "links.keys=["+key+"]")
	id := s.push("--name debian --disk-format raw --container-format bare", largeImage)
	if up := s.transfer("--kind upload --image debian"); up.Outcome != "complete" || up.From["client"] != largeImage || up.ImageName != "debian" {
		t.Errorf("the upload is %+v", up)
	}
	s.get(s.url+"/v2/images/"+id+"/file", "X-OpenStack-Request-ID", "req-nova")
	down := s.transfer("--request req-nova --client 127.0.0.1 --since 1h --until 0s")
	if down.Kind != "download" || down.Outcome != "complete" || down.Bytes != largeImage || down.From["store"] == 0 || down.Image != id {
		t.Errorf("the download is %+v", down)
	}
	s.operator("transfers --kind fetch", 0, "fetch from main", "debian", "Transfers are known since")
	s.operator("transfers --until 1d", 0, "No transfer matches")
	s.operator("transfers --project shop", 0, "No transfer matches", "takes the id", "the node starts")
	s.operator("transfers --by image", 0, id+" debian", "96 MiB", "100%")
	s.operator("top --json", 0, `"kind": "start"`)
	s.operator("transfers --image unknown", 1, "no image has the name")
	s.operator("transfers --since yesterday", 2, "use a time such as 14:03")

	link := strings.TrimSpace(s.user("image link --short "+id, 0))
	code, body := s.get(link, "Range", "bytes=0-2", "X-OpenStack-Request-ID", "req-bmc")
	if code != http.StatusPartialContent || body != "xxx" || len(link) > 255 || !strings.HasSuffix(link, "/image.raw") {
		t.Errorf("%s gives %d %q", link, code, body)
	}
	s.transfer("--request req-bmc")
	if all := s.operator("transfers --json", 0); strings.Contains(all, "glimpse_sig") {
		t.Errorf("the history has a signature: %s", all)
	}

	idle := s.push("--name unused --disk-format raw --container-format bare", 1000)
	u := decode[activity.Usage](t, s.operator("usage --json", 0))
	if u.Bytes != largeImage+1000 || u.Stores[0].Name != "main" || u.Images[0].LastDownload == nil || u.Images[1].ID != idle || u.Images[1].LastDownload != nil {
		t.Errorf("the usage is %+v", u)
	}
	if text := s.operator("usage", 0, "48 MiB", "none known", "Downloads are known since", "can be in use"); strings.Contains(text, "safe") {
		t.Error(text)
	}
	s.user("image delete "+id, 0)
	if code, _ := s.get(link); code != http.StatusNotFound {
		t.Errorf("the link of a deleted image gives %d", code)
	}
}

func TestHistoryTellsWhoHasEndedATransfer(t *testing.T) {
	store := t.TempDir()
	s := startTestNode(t, "cache.disk.size=0", "stores.main.type=file", "stores.main.path="+store)
	id := s.push("--name a --disk-format raw --container-format bare", largeImage)
	leave := func(request string, wantsAnswer bool) {
		c, err := net.Dial("tcp", strings.TrimPrefix(s.url, "http://"))
		testkit.Must(t, err)
		defer c.Close()
		_, err = io.WriteString(c, request)
		if testkit.Must(t, err); wantsAnswer {
			_, err = c.Read(make([]byte, 1))
			testkit.Must(t, err)
		}
	}
	leave("GET /v2/images/"+id+"/file HTTP/1.1\r\nHost: localhost\r\nX-OpenStack-Request-ID: leaves\r\n\r\n", true)
	queued := s.create(map[string]any{"disk_format": "raw", "container_format": "bare"})
	leave("PUT /v2/images/"+queued+"/file HTTP/1.1\r\nHost: localhost\r\nX-OpenStack-Request-ID: stops\r\n"+
		"Content-Type: application/octet-stream\r\nContent-Length: 9000000\r\n\r\n"+strings.Repeat("x", 100_000), false)
	s.get(s.url+"/v2/images/"+testkit.ID(t)+"/file", "X-OpenStack-Request-ID", "misspelt")
	s.get(s.url+"/v2/images/"+id+"/file?glimpse_direct=probe", "Range", "bytes=0-999", "X-OpenStack-Request-ID", "doctor")
	storeFile(t, store, id, func(path string) error {
		info, err := os.Stat(path)
		testkit.Must(t, err)
		data := []byte(strings.Repeat("x", largeImage/3) + strings.Repeat("y", largeImage*2/3))
		testkit.Must(t, os.WriteFile(path, data, 0o600))
		return os.Chtimes(path, time.Time{}, info.ModTime())
	})
	s.get(s.url+"/v2/images/"+id+"/file", "X-OpenStack-Request-ID", "cut")
	for request, want := range map[string]string{"leaves": "abandoned 200", "stops": "abandoned 400", "misspelt": "refused 404", "cut": "failed 200"} {
		if got := s.transfer("--request " + request); fmt.Sprint(got.Outcome, " ", got.Status) != want || got.Error == "" {
			t.Errorf("%s: got %+v, want %s", request, got, want)
		}
	}
	s.operator("transfers --request doctor", 0, "No transfer matches")
}

func TestOnlyFaultsOfServiceTurnStatusFromGreen(t *testing.T) {
	store, closed := t.TempDir(), testenv.FreeAddress(t)
	_, port, _ := net.SplitHostPort(closed)
	s := startTestNode(t, "cache.disk.size=0", "stores.main.type=file", "stores.main.path="+store,
		"import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=["+port+"]")
	for range 3 {
		id := s.create(map[string]any{"disk_format": "raw", "container_format": "bare"})
		s.post("/v2/images/"+id+"/import", `{"method": {"name": "web-download", "uri": "http://`+closed+`/a"}}`, http.StatusAccepted)
		if got := s.transfer("--kind import --image " + id); got.Outcome != "refused" {
			t.Errorf("an import from a closed port is %+v", got)
		}
	}
	s.operator("top --check", 0, "The node works")
	id := s.push("--name a --disk-format raw --container-format bare", largeImage)
	storeFile(t, store, id, func(path string) error { return os.Truncate(path, 10) })
	var r status.Report
	testkit.Eventually(t, func() (bool, string) {
		s.get(s.url + "/v2/images/" + id + "/file")
		text := s.operator("top --json", 0)
		r = decode[status.Report](t, text)
		return strings.Contains(text, "transfers_fail"), text
	})
	if !r.Limited || r.Summary != "The node can't complete some transfers" || r.Failures[0].Image != id || r.Stores[0].Total == nil {
		t.Errorf("the status is %+v", r)
	}
	s.send(http.MethodDelete, "/v2/images/"+id, "", "req-delete")
	testkit.Eventually(t, func() (bool, string) {
		text := s.operator("top --json", 0)
		return decode[status.Report](t, text).Level == "ok", "after the deletion of the image: " + text
	})
}

func TestDeletionEndsFailuresInFrontOfAnotherService(t *testing.T) {
	store := t.TempDir()
	behind := startTestNode(t, "cache.disk.size=0", "stores.main.type=file", "stores.main.path="+store)
	s := startTestNode(t, "cache.disk.size=0", "registry.url="+behind.url)
	id := behind.push("--name a --disk-format raw --container-format bare", largeImage)
	storeFile(t, store, id, func(path string) error { return os.Truncate(path, 10) })
	fails := func() bool { return decode[status.Report](t, s.operator("top --json", 0)).Level == "failing" }
	testkit.WaitUntil(t, "the problem", func() bool {
		s.get(s.url + "/v2/images/" + id + "/file")
		return fails()
	})
	s.send(http.MethodDelete, "/v2/images/"+id, "", "req-delete")
	testkit.WaitUntil(t, "the end of the problem", func() bool { return !fails() })
}

// awaitRunning waits until a transfer has some bytes, and has waited mostly for a cause.
func (s testService) awaitRunning(kind string, bytes int64, cause string) {
	s.t.Helper()
	testkit.Eventually(s.t, func() (bool, string) {
		text := s.operator("transfers --json --outcome running --kind "+kind, 0)
		return slices.ContainsFunc(decode[activity.Transfers](s.t, text).Transfers, func(t activity.Transfer) bool {
			others := -t.Waited[cause]
			for _, seconds := range t.Waited {
				others += seconds
			}
			return t.Bytes == bytes && t.Waited[cause] > 2*others
		}), text
	})
}

func TestBothKindsOfNodeShowRefusedRecordsAndRunningUploads(t *testing.T) {
	behind := startTestNode(t, "cache.disk.size=0")
	for _, s := range []testService{behind, startTestNode(t, "cache.disk.size=0", "registry.url="+behind.url)} {
		missing := testkit.ID(t)
		s.get(s.url+"/v2/images/a-name", "X-OpenStack-Request-ID", "req-nova")
		s.get(s.url+"/v2/images/"+missing, "X-OpenStack-Request-ID", "req-nova")
		if got := s.transfer("--request req-nova"); got.Kind != "record" || got.Image != missing {
			t.Errorf("the read is %+v", got)
		}
		s.operator("transfers --outcome refused", 0, "refused 404")
		text := s.operator("transfers --json", 0)
		if strings.Contains(text, missing) && s.transfer("--request req-nova").Seconds < 1 {
			t.Errorf("a routine 404 appears without a filter: %s", text)
		}

		id := s.create(map[string]any{"disk_format": "raw", "container_format": "bare"})
		c, err := net.Dial("tcp", strings.TrimPrefix(s.url, "http://"))
		testkit.Must(t, err)
		defer c.Close()
		fmt.Fprint(c, "PUT /v2/images/"+id+"/file HTTP/1.1\r\nHost: localhost\r\n"+
			"Content-Type: application/octet-stream\r\nContent-Length: 9000000\r\n\r\n"+strings.Repeat("x", 100_000))
		s.awaitRunning("upload", 100_000, "client")
	}
}

func TestWaitsForOtherServersNameThem(t *testing.T) {
	release := make(chan struct{})
	slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v2/images/") {
			io.WriteString(w, strings.Repeat("x", 100_000))
			w.(http.Flusher).Flush()
			<-release
		}
	}))
	defer slow.Close()
	defer close(release)
	_, port, _ := net.SplitHostPort(slow.Listener.Addr().String())
	s := startTestNode(t, "cache.disk.size=0", "import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=["+port+"]")
	path := "/v2/images/" + s.create(map[string]any{"disk_format": "raw", "container_format": "bare"})
	s.post(path+"/import", `{"method": {"name": "web-download", "uri": "`+slow.URL+path+`"}}`, http.StatusAccepted)
	s.awaitRunning("import", 100_000, "source")

	front := startTestNode(t, "cache.disk.size=0", "registry.url="+slow.URL)
	c, err := net.Dial("tcp", strings.TrimPrefix(front.url, "http://"))
	testkit.Must(t, err)
	defer c.Close()
	fmt.Fprint(c, "GET "+path+"/members HTTP/1.1\r\nHost: localhost\r\n\r\n")
	front.awaitRunning("record", 0, "database")
}

func TestSameEventOfSeveralNodesIsOneLine(t *testing.T) {
	var all []history.Event
	for _, node := range []string{"n2", "n1", "n1"} {
		all = append(all, history.Event{Node: node, Kind: history.ProblemBegan, Problem: "kind", Text: "cause"})
	}
	var out strings.Builder
	printEvents(&out, all, 10)
	if s := out.String(); !strings.Contains(s, " n1, n2: problem kind begins: cause") || strings.Count(s, "cause") != 2 {
		t.Error(s)
	}
}

func TestRemovedPolicyFileIsAProblem(t *testing.T) {
	file := testkit.TempFile(t, []byte(`get_images: "role:admin"`))
	s := startTestNode(t, "auth.policy_file="+file)
	s.sets = slices.Delete(s.sets, 0, 2) // the commands would need the file too
	expect := func(want bool) {
		testkit.Eventually(t, func() (bool, string) {
			text := s.operator("top --json", 0)
			return strings.Contains(text, `"kind": "policy_outdated"`) == want, text
		})
	}
	testkit.Must(t, os.Remove(file))
	expect(true)
	s.operator("doctor", 1, "reloads fail", "leave an empty file")
	testkit.Must(t, os.WriteFile(file, nil, 0o600))
	expect(false)
}

func TestMomentsLastAsLongAsPeopleMean(t *testing.T) {
	now := time.Date(2026, 12, 31, 9, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"08:03":                "12-31 07:03:00 12-31 07:03:59",
		"14:03":                "12-30 13:03:00 12-30 13:03:59",
		"9:10:05":              "12-31 08:10:05 12-31 08:10:05",
		"2026-12-01":           "11-30 23:00:00 12-01 22:59:59",
		"2026-12-01 14:03":     "12-01 13:03:00 12-01 13:03:59",
		"2026-12-01T14:03:04Z": "12-01 14:03:04 12-01 14:03:04",
		"2d":                   "12-29 08:00:00 12-29 08:00:00",
	} {
		m, err := parseMoment(text, now)
		if got := m.first.UTC().Format("01-02 15:04:05 ") + m.last.UTC().Format("01-02 15:04:05"); err != nil || got != want {
			t.Errorf("%s: got %s, %v; want %s", text, got, err, want)
		}
	}
}
