package commands

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node"
)

// testService is an Image service on which a test runs commands.
type testService struct {
	t    *testing.T
	url  string
	sets []string // flags of the commands that work on a node
}

// startTestNode runs a node in this process.
func startTestNode(t *testing.T, sets ...string) testService {
	api := testenv.FreeAddress(t)
	sets = append([]string{"data_dir=" + t.TempDir()}, sets...)
	sets = append(sets, "listen.api="+api, "listen.ops="+testenv.FreeAddress(t), "cache.memory.size=32MiB")
	c, err := config.Load("", nil, sets)
	testkit.Must(t, err)
	n, err := node.New(t.Context(), node.Options{Config: c, Log: slog.New(slog.DiscardHandler), RecentLog: &node.RecentLog{}})
	testkit.Must(t, err)
	var running sync.WaitGroup
	running.Go(func() { _ = n.Run(t.Context(), context.WithoutCancel(t.Context())) })
	t.Cleanup(running.Wait)
	s := testService{t: t, url: "http://" + api}
	for _, set := range sets {
		s.sets = append(s.sets, "--set", set)
	}
	return s
}

// check runs a command, and returns its standard output. Each text in want is a part of its output or its errors.
func (s testService) check(args []string, wantCode int, want ...string) string {
	s.t.Helper()
	code, out, errs := runCommand(args...)
	if code != wantCode {
		s.t.Errorf("%q: exit code %d, want %d\n%s%s", args, code, wantCode, out, errs)
	}
	for _, text := range want {
		if !strings.Contains(out+errs, text) {
			s.t.Errorf("%q: %q is missing\n%s%s", args, text, out, errs)
		}
	}
	return out
}

// user runs a command that uses the Image API.
func (s testService) user(line string, code int, want ...string) string {
	s.t.Helper()
	return s.check(append(strings.Fields(line), "--endpoint", s.url), code, want...)
}

// operator runs a command that uses the configuration of the node.
func (s testService) operator(line string, code int, want ...string) string {
	s.t.Helper()
	return s.check(append(strings.Fields(line), s.sets...), code, want...)
}

// create creates an image without data.
func (s testService) create(attributes imageapi.Record) string {
	s.t.Helper()
	session, err := imageapi.Open(s.t.Context(), imageapi.Login{Endpoint: s.url})
	testkit.Must(s.t, err)
	defer session.Close()
	m, err := session.CreateImage(s.t.Context(), attributes)
	testkit.Must(s.t, err)
	return m.ID
}

func (s testService) push(flags string, size int) string {
	s.t.Helper()
	file := filepath.Join(s.t.TempDir(), "disk")
	testkit.Must(s.t, os.WriteFile(file, []byte(strings.Repeat("x", size)), 0o600))
	return strings.TrimSpace(s.user("push -q "+file+" "+flags, 0))
}

func decode[T any](t *testing.T, text string) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return v
}

// checkImageCommands must pass with each Image service.
func checkImageCommands(s testService) {
	t := s.t
	s.user("image list --json", 0, "[]")
	debian := s.push("--name debian --tag a --tag b -p os_distro=debian", 3000)
	arch := s.push("--name Arch:1 --tag a --visibility private", 5000)
	empty := s.create(imageapi.Record{"name": "e\x1b[31m\u009b\n", "k\x1b": "v\x1b"})
	old := s.create(imageapi.Record{"name": "debian", "os_hidden": true})
	secret := s.create(imageapi.Record{"name": "secret", "os_hidden": true})
	for flags, want := range map[string][]string{
		"": {arch, debian, empty}, "deb* A?ch:1": {arch, debian}, "Arch:1": {arch}, "deb": {}, "--tag a --tag b": {debian},
		"-p os_distro=debian": {debian}, "--status queued": {empty}, "--visibility private": {arch}, "--hidden": {old, secret},
		"--disk-format raw --sort size": {arch, debian}, "--limit 1": {arch}, "--owner nobody": {}, "--limit 9 --tag b": {debian},
	} {
		if got := strings.Fields(s.user("image list --ids "+flags, 0)); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("image list %s: %s, want %s", flags, got, want)
		}
	}
	s.user("image list -p limit=1", 2)
	s.user("image list --owner=", 2, "--owner is empty")
	s.user("image list", 0, debian, "2.9 KiB", "queued")
	for _, line := range []string{"image list", "image list --json", "image show " + empty, "image show --json " + empty} {
		if out := s.user(line, 0); strings.ContainsAny(out, "\x1b\u009b") {
			t.Errorf("%s prints an escape: %q", line, out)
		}
	}
	if list := decode[[]imageapi.Record](t, s.user("image list --json", 0)); len(list) != 3 || list[2].Text("name") != "e\x1b[31m\u009b\n" {
		t.Errorf("%q", list)
	}

	s.user("image show debian", 0, debian, "os_distro", "3000 bytes")
	s.user("image show secret", 0, secret)
	s.user("image show nothing", 3, `no image has the id or name "nothing"`)
	twin := s.push("--name Arch:1", 1)
	for _, line := range []string{"image show Arch:1", "pull Arch:1 -", "image link Arch:1", "image delete Arch:1"} {
		s.user(line, 2, arch, twin)
	}
	s.user("image delete secret", 2, secret)
	guarded := s.create(imageapi.Record{"name": "guarded", "protected": true, "owner": "customer"})
	preview := s.user("image delete --dry-run guarded "+twin, 4,
		"would delete "+twin+` (name "Arch:1", owner `, guarded+` (name "guarded", owner customer) is protected`)
	if strings.Contains(preview, guarded) {
		t.Errorf("the dry run promises to delete a protected image: %s", preview)
	}
	s.user("image delete "+twin+" nothing "+secret+" "+twin, 3, "deleted "+twin, "deleted "+secret, "nothing")
	s.user("image delete Arch:1", 0, "deleted "+arch)
	s.user("image show "+arch, 3)
	checkLimitedLists(s)
}

// checkLimitedLists compares each limited list with the start of the whole list. Many images have equal keys.
func checkLimitedLists(s testService) {
	for i := range 12 {
		s.push(fmt.Sprintf("--name n%d", i), 1+i%3)
		s.create(imageapi.Record{"name": "without data"})
	}
	for _, flags := range []string{"--sort size", "--sort created", "--sort updated", "--sort size n1*", ""} {
		all := strings.Fields(s.user("image list --ids "+flags, 0))
		for _, n := range []int{1, 2, 5, 13, 15, len(all), 1000} {
			got := strings.Fields(s.user(fmt.Sprintf("image list --ids %s --limit %d", flags, n), 0))
			if want := all[:min(n, len(all))]; !slices.Equal(got, want) {
				s.t.Errorf("%s --limit %d: got %s, want %s", flags, n, got, want)
			}
		}
	}
}

func TestServiceSortsAndLimitsList(t *testing.T) {
	s := startTestNode(t)
	for size := range 5 {
		s.push("", 1+size)
	}
	var queries []string
	front := s.behind(func(_ http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/v2/images" {
			queries = append(queries, r.URL.RawQuery)
		}
		return false
	})
	said := captureStderr(t, func() { front.user("image list --sort size --limit 2", 0, "5 B", "4 B") })
	if fmt.Sprint(queries) != "[limit=3&sort_dir=desc&sort_key=size]" || !strings.Contains(said, "more exist") {
		t.Errorf("the command has asked %s, and says %q", queries, said)
	}
}

// behind returns the service behind a proxy. The proxy forwards a request unless answer returns true.
func (s testService) behind(answer func(http.ResponseWriter, *http.Request) bool) testService {
	target, err := url.Parse(s.url)
	testkit.Must(s.t, err)
	forward := httputil.NewSingleHostReverseProxy(target)
	var oneAtATime sync.Mutex
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		oneAtATime.Lock()
		isAnswered := answer(w, r)
		oneAtATime.Unlock()
		if !isAnswered {
			forward.ServeHTTP(w, r)
		}
	}))
	s.t.Cleanup(front.Close)
	s.url = front.URL
	return s
}

func TestDeactivatedImageIsRestoredAsDeactivated(t *testing.T) {
	s := startTestNode(t, "api.delayed_delete=true", "api.scrub_time=1h", "registry.max_staleness=0s")
	id := s.push("--name debian", 3)
	session, err := imageapi.Open(t.Context(), imageapi.Login{Endpoint: s.url})
	testkit.Must(t, err)
	defer session.Close()
	testkit.Must(t, session.DeactivateImage(t.Context(), id))
	s.user("image delete debian", 0)
	s.operator("service run scrubber", 0)
	said := captureStderr(t, func() { s.operator("image restore debian", 0, id) })
	if !strings.Contains(said, "deactivated") {
		t.Errorf("the command says %q", said)
	}
	s.user("image list --status deactivated", 0, id)
	testkit.Must(t, session.ReactivateImage(t.Context(), id))
	s.user("pull -q debian -", 0, "xxx")
}

func TestDownloadForCopyIsNoUse(t *testing.T) {
	s := startTestNode(t)
	id := s.push("", 3)
	session, err := imageapi.Open(t.Context(), imageapi.Login{Endpoint: s.url})
	testkit.Must(t, err)
	defer session.Close()
	for i, isCopy := range []bool{true, false} {
		session.ForCopies = isCopy
		data, _, _, err := session.OpenFrom(t.Context(), s.url, id, 0, 3, testkit.WaitLimit)
		testkit.Must(t, err)
		_, err = io.Copy(io.Discard, data)
		testkit.Must(t, errors.Join(err, data.Close()))
		testkit.WaitUntil(t, "the history has the download", func() bool {
			return strings.Count(s.operator("transfers --json --kind download --outcome complete", 0), id) == i+1
		})
		if usage := s.operator("usage --json", 0); strings.Contains(usage, `"last_download": null`) != isCopy {
			t.Errorf("after a download with ForCopies = %t: %s", isCopy, usage)
		}
	}
}

func TestImagesAreListedShownAndDeleted(t *testing.T) {
	s := startTestNode(t)
	checkImageCommands(s)
	s.user("pull -q debian -", 0)
	testkit.WaitUntil(t, "the image is cached", func() bool {
		shown := decode[shownImage](t, s.user("image show --json debian", 0))
		return shown.CachedOn != nil && len(*shown.CachedOn) == 1
	})
	s.user("image show debian", 0, s.url, "yes, with glimpse mount")
	s.create(imageapi.Record{"name": "empty"})
	s.user("image show --json empty", 0, `"instant_boot": false`, `"cached_on": []`)
}

func TestListHasAllPages(t *testing.T) {
	s := startTestNode(t, "api.api_limit_max=2", "api.limit_param_default=2")
	var ids []string
	for range 5 {
		ids = append(ids, s.create(imageapi.Record{"name": "same"}))
	}
	s.user("image list", 0, ids...)
	s.user("image show same", 2, ids...)
	if text := captureStderr(t, func() { s.user("image list --limit 3", 0) }); !strings.Contains(text, "first 3 of 5") {
		t.Errorf("the list ends silently: %q", text)
	}
}

// A repeated deletion must not delete a snapshot that is named after the image.
func TestDeleteNeedsAnExactName(t *testing.T) {
	s := startTestNode(t)
	id := s.create(imageapi.Record{"name": "a"})
	snapshot := s.create(imageapi.Record{"name": id})
	s.user("image delete "+id, 0)
	s.user("image delete "+id, 3)
	s.check([]string{"image", "delete", "", "--endpoint", s.url}, 3)
	s.user("image show "+id, 0, snapshot)
}

func TestNameNeverSelectsAnOfferOfAnotherProject(t *testing.T) {
	s := startTestNode(t)
	id := s.create(imageapi.Record{"name": "debian", "visibility": "community", "owner": "stranger"})
	s.user("image show debian", 3, id, "stranger")
	s.user("image list --visibility community", 0, id)
}

func TestImageCommandsWorkInFrontOfAService(t *testing.T) {
	s := startTestNode(t)
	id := s.push("--name debian", 3000)
	front := startTestNode(t, "registry.url="+s.url)
	target, err := url.Parse(front.url)
	testkit.Must(t, err)
	watched := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		if strings.Contains(r.In.URL.Path, "/disks/") && r.In.URL.Query().Get("copy") != "false" {
			t.Error("show lets the node copy the whole image")
		}
		r.SetURL(target)
	}})
	defer watched.Close()
	front.url = watched.URL
	front.user("image show --json debian", 0, id, `"instant_boot": false`)
	front.operator("cache list --json", 0, "[]")
	front.operator("cache remove debian", 0, "knows no names")
	front.user("image delete debian", 0, id)
}

func TestCommandsOnTheDatabaseTakeNames(t *testing.T) {
	s := startTestNode(t, "api.delayed_delete=true", "api.scrub_time=1h", "default_store=a",
		"stores.a.type=file", "stores.a.path="+t.TempDir(), "stores.b.type=file", "stores.b.path="+t.TempDir())
	s.create(imageapi.Record{"name": "debian", "os_hidden": true})
	id, one, two := s.push("--name debian", 3000), s.push("--name twin", 1), s.push("--name twin", 1)
	for _, c := range [][2]string{
		{"cache queue", id},
		{"cache pin", id},
		{"cache unpin", id},
		{"cache remove", id},
		{"policy check --as admin get_image", id},
		{"store copy --to b", "1 copied"},
		{"store verify b", "1 images read"},
		{"store rename a", "0 failed"},
	} {
		s.operator(c[0]+" debian", 0, c[1])
		s.operator(c[0]+" twin", 2, one, two)
		s.operator(c[0]+" nothing", 1, `no image has the id or name "nothing"`)
	}
	s.operator("store convert a twin", 2, one, two)
	s.check(append([]string{"cache", "remove", ""}, s.sets...), 1, "is empty")
	s.user("image delete debian "+one+" "+two, 0)
	s.operator("cache remove "+id, 0)
	s.operator("image restore twin", 2, one, two)
	s.operator("image restore debian "+one, 0, "restored "+id, "restored "+one)
	s.operator("image restore debian", 1, "waits for its deletion")
}

func TestTablesAreAlsoJSON(t *testing.T) {
	s, other := startTestNode(t), startTestNode(t)
	type rows = []map[string]any
	id := s.push("--name debian", 3000)
	s.operator("cache pin debian", 0)
	compare := strings.Fields("replicate compare -q --json --from " + s.url + " --to " + other.url)
	copying := append([]string{"replicate", "copy", "--dry-run"}, compare[2:]...)
	for _, c := range []struct {
		out, key string
		want     any
	}{
		{s.operator("cache list --json", 0), "name", "debian"},
		{s.operator("store list --json", 0), "bytes", 3000.0},
		{s.operator("store check --json", 0), "ok", true},
		{s.operator("service list reaper --json", 0), "name", "reaper"},
		{s.operator("service pause sweeper --json", 0), "name", "sweeper"},
		{s.operator("service limit auditor --bytes 1MiB --json", 0), "name", "auditor"},
		{s.check(compare, 7), "id", id},
		{s.check(copying, 0), "size", 3000.0},
	} {
		if list := decode[rows](t, c.out); len(list) == 0 || list[0][c.key] != c.want {
			t.Errorf("%s is not %v: %s", c.key, c.want, c.out)
		}
	}
	s.operator("db check --json", 0, `"problems": []`, `"locations": 1`)
}

func TestCommandsWithoutLoginUseOnlyAnOpenLocalNode(t *testing.T) {
	s := startTestNode(t)
	list, address := []string{"image", "list"}, strings.TrimPrefix(s.url, "http://")
	t.Setenv("GLIMPSE_LISTEN_API", address)
	if text := captureStderr(t, func() { s.check(list, 0) }); !strings.Contains(text, s.url) {
		t.Errorf("the command does not name the node: %q", text)
	}
	glance := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusMultipleChoices) }))
	defer glance.Close()
	for _, other := range []string{testenv.FreeAddress(t), glance.Listener.Addr().String(), strings.Replace(address, "127.0.0.1", "0.0.0.0", 1)} {
		t.Setenv("GLIMPSE_LISTEN_API", other)
		s.check(list, 2, "no Image API is configured")
	}
	t.Setenv("GLIMPSE_LISTEN_API", address)
	t.Setenv("OS_TOKEN", "of a cloud")
	s.check(list, 2)
	if c, err := config.Load("", nil, nil); err != nil || c.Listen.API != defaultAPI {
		t.Error(c.Listen.API, err)
	}
}

func TestPullFailsForSnapshotOfVolumes(t *testing.T) {
	s, dir := startTestNode(t), t.TempDir()
	const mapping = `--disk-format raw -p block_device_mapping=[{"source_type":"snapshot"}]`
	s.user("pull -q "+s.pushText(mapping, "")+" "+dir+"/disk", 3, imageapi.InVolumesText)
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("the command has left %v, %v", files, err)
	}
	s.user("pull -q "+s.pushText(mapping, "data")+" -", 0, "data")
	s.user("pull -q "+s.pushText("--disk-format raw", "")+" -", 0)
}
