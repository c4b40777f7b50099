package node

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestNodeServesWithoutReaderOfItsLog(t *testing.T) {
	t.Parallel()
	for name, readerEnds := range map[string]bool{"ended": true, "hanging": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			reader, log, err := os.Pipe()
			testkit.Must(t, err)
			defer reader.Close()
			api, ops := testenv.FreeAddress(t), testenv.FreeAddress(t)
			node := exec.CommandContext(t.Context(), testenv.Binary(t), "serve",
				"--set", "data_dir="+t.TempDir(), "--set", "listen.api="+api, "--set", "listen.ops="+ops)
			node.Stderr = log
			testkit.Must(t, node.Start())
			log.Close()
			client := http.Client{Timeout: testkit.WaitLimit}
			get := func(url string) (string, error) {
				resp, err := client.Get("http://" + url)
				if err != nil {
					return "", err
				}
				defer resp.Body.Close()
				text, err := io.ReadAll(resp.Body)
				return string(text), err
			}
			testkit.WaitUntil(t, "the node serves", func() bool {
				_, err := get(api + "/v2/images")
				return err == nil
			})
			if readerEnds {
				reader.Close()
			}
			for range 400 { // more than the pipe takes, and less than the queue
				_, err := get(api + "/v2/images/" + strings.Repeat("x", 200))
				testkit.Must(t, err)
			}
			hasDropped := regexp.MustCompile(`(?m)^glimpse_log_dropped_lines_total [1-9]`)
			testkit.WaitUntil(t, "the node counts only the lines that nobody can read", func() bool {
				metrics, err := get(ops + "/metrics")
				return err == nil && hasDropped.MatchString(metrics) == readerEnds
			})
			testkit.Must(t, node.Process.Signal(syscall.SIGTERM))
			testkit.Must(t, node.Wait())
		})
	}
}
