//go:build servers

package clients

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// releaseWithoutZstdUploads ignores Content-Encoding, as a Glance does.
const releaseWithoutZstdUploads = "0.10.0"

// A new node invites the compressed upload, and the load balancer passes it to each kind of service in turn.
func TestPushThroughBalancerWithGlanceAndBothVersions(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "glance-api", "mariadbd", "nginx")
	dsn, folder := testenv.MariaDB(t), t.TempDir()
	testenv.GlanceDB(t, dsn)
	glance := testenv.Glance(t, dsn, folder)
	sets := []string{"registry.url=" + dsn, "stores.main.path=" + folder, "stores.main.shared=true"}
	release := testenv.BuildRelease(t, testenv.ReleaseCommit(t, releaseWithoutZstdUploads))
	old := testenv.ReleasedGlimpse(t, release, sets...)
	old.Start()
	current, front := testenv.Glimpse(t, sets...), testenv.Glimpse(t, "registry.url="+glance.URL(""))

	data := slices.Concat(testkit.DataBytes(t, 100<<10), make([]byte, 12<<20), []byte("end"))
	file := filepath.Join(t.TempDir(), "disk.raw")
	testkit.Must(t, os.WriteFile(file, data, 0o600))
	for name, c := range map[string]struct {
		invites, receives, buffering string
		status                       string // of the compressed uploads
	}{
		"new node":                  {current.API, current.API, "off", "204"},
		"node in front of a Glance": {front.API, front.API, "off", "204"},
		"Glance":                    {current.API, glance.Addr, "off", "300"},
		"earlier release":           {current.API, old.API, "off", "404"},
		"Glance, with buffering":    {current.API, glance.Addr, "on", "300"},
	} {
		t.Run(name, func(t *testing.T) {
			log := filepath.Join(t.TempDir(), "zstd.log")
			lb := testenv.Nginx(t, fmt.Sprintf(`
				client_max_body_size 0; proxy_http_version 1.1; proxy_next_upstream off; proxy_request_buffering %s;
				location / { proxy_pass http://all; }
				location /glimpse/v1/nodes { return 404; }
				location /glimpse/v1/uploads { proxy_pass http://%s; }
				location ~ \.zst$ { proxy_pass http://%s; access_log %s sizes; }`, c.buffering, c.invites, c.receives, log),
				fmt.Sprintf("upstream all { server %s; server %s; server %s; }", glance.Addr, old.API, current.API),
				"log_format sizes '$status $request_length';")
			p := nodetest.CommandRunner{T: t, Endpoint: lb.URL}
			for _, source := range []string{file, "-"} {
				cmd := p.Command(t.Context(), "push", "-q", source, "--disk-format", "raw", "--name", "x")
				var said strings.Builder
				cmd.Stdin, cmd.Stderr = bytes.NewReader(data), &said
				id, err := cmd.Output()
				if err != nil {
					t.Fatalf("%s: %v: %s", source, err, &said)
				}
				nodetest.On(t, glance.Addr).CheckDownload(strings.TrimSpace(string(id)), file)
			}
			testkit.Eventually(t, func() (bool, string) {
				text, _ := os.ReadFile(log)
				var first, second string
				var sizes [2]int
				_, err := fmt.Sscan(string(text), &first, &sizes[0], &second, &sizes[1])
				isRefusedAlike := second == c.status || c.buffering == "on" // the push gives up the pipe's first request
				return err == nil && first == c.status && isRefusedAlike && slices.Max(sizes[:]) < 150<<10, string(text)
			})
		})
	}
}
