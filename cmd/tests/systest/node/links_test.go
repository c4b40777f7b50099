package node

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
	"glimpse/proxy/images/origin/origintest"
)

// readLink downloads like a client for which a download with a token would be compressed.
func readLink(t *testing.T, link string) (code int, body []byte) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, link, nil)
	testkit.Must(t, err)
	r.Header = http.Header{"User-Agent": {"python-glanceclient"}, "Accept-Encoding": {"zstd, gzip"}}
	resp, err := http.DefaultClient.Do(r)
	testkit.Must(t, err)
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	testkit.Must(t, err)
	return resp.StatusCode, body
}

func TestCommandMakesLinksThatSurviveChangeOfKey(t *testing.T) {
	t.Parallel()
	var notified atomic.Bool
	webhook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		event, _ := io.ReadAll(r.Body)
		if bytes.Contains(event, []byte("glimpse_sig")) {
			t.Errorf("an event has a link: %s", event)
		}
		if bytes.Contains(event, []byte("image.temp_url")) && bytes.Contains(event, []byte("expires_at")) {
			notified.Store(true)
		}
	}))
	t.Cleanup(webhook.Close)
	oldKey, newKey, dir := strings.Repeat("o", 32), strings.Repeat("n", 32), t.TempDir()
	config, file := filepath.Join(dir, "glimpse.yaml"), filepath.Join(dir, "image")
	setKeys := func(keys string) {
		testkit.Must(t, os.WriteFile(config, fmt.Appendf(nil, "links: {keys: [%s]}", keys), 0o600))
	}
	setKeys(oldKey)
	n := testenv.GlimpseFromFile(t, config, "log.level=debug", "api.compress_downloads=[zstd, gzip]",
		"notifications.audit.driver=log", "notifications.webhook_url="+webhook.URL)
	disk := append(make([]byte, 1<<20), bytes.Repeat([]byte("disk"), 1<<16)...)
	stored := origintest.MakeQcow2(disk)
	testkit.Must(t, os.WriteFile(file, stored, 0o600))
	id := nodetest.On(t, n.API).Create("linked", "qcow2")
	nodetest.On(t, n.API).Upload(id, file)
	testkit.WaitUntil(t, "the node compresses the image for other downloads", func() bool {
		code, got := readLink(t, n.URL("/v2/images/"+id+"/file"))
		return code == 200 && len(got) < len(stored)/2
	})
	run := func(flags ...string) (string, error) {
		args := append([]string{"image", "link", "linked", "-q", "--endpoint", n.URL("")}, flags...)
		out, err := testenv.TryRun(t, nil, testenv.Binary(t), args...)
		return strings.TrimSpace(out), err
	}
	makeLink := func(want []byte, flags ...string) string {
		t.Helper()
		link, err := run(flags...)
		testkit.Must(t, err)
		if code, got := readLink(t, link); !bytes.Equal(got, want) {
			t.Fatalf("%v: %d with %d bytes", flags, code, len(got))
		}
		return link
	}
	first := makeLink(stored)
	makeLink(disk, "--raw", "--expires", "24h")
	for lifetime, want := range map[string]string{"25h": "links.max_lifetime", "0s": "at least 1s"} {
		if _, err := run("--expires", lifetime); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("--expires %s: %v", lifetime, err)
		}
	}
	front := testenv.Glimpse(t, "registry.url="+n.URL(""), "log.level=debug")
	if code, got := readLink(t, strings.Replace(first, n.API, front.API, 1)); !bytes.Equal(got, stored) {
		t.Errorf("through a node in front: %d", code)
	}

	reload := func(keys string, count int) {
		setKeys(keys)
		n.Signal(syscall.SIGHUP)
		testkit.WaitUntil(t, "the keys are read", func() bool { return strings.Count(n.Log(), "configuration was reloaded") == count })
	}
	reload(newKey+", "+oldKey, 1)
	second := makeLink(stored)
	during, _ := readLink(t, first)
	reload(newKey, 2)
	after, _ := readLink(t, first)
	if renewed, _ := readLink(t, second); during != 200 || after != 403 || renewed != 200 {
		t.Errorf("the old link: %d, then %d; the new link: %d", during, after, renewed)
	}
	testkit.WaitUntil(t, "the notification arrives", notified.Load)
	for _, secret := range []string{oldKey, newKey, first[len(first)-20:], "after a restart"} {
		if strings.Contains(n.Log()+front.Log(), secret) {
			t.Errorf("a log has %q", secret)
		}
	}
}
