package testenv

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// Prometheus starts a real Prometheus that reads the metrics of the nodes every second, with the job
// glimpse. rules are files with rules. It returns the address of the server.
func Prometheus(t testing.TB, rules []string, nodes ...*Node) (addr string) {
	t.Helper()
	dir := t.TempDir()
	var targets []string
	for _, n := range nodes {
		targets = append(targets, n.Ops)
	}
	conf := filepath.Join(dir, "prometheus.yml")
	text := fmt.Sprintf("global: {scrape_interval: 1s, evaluation_interval: 1s}\nrule_files: [%s]\nscrape_configs: [{job_name: glimpse, static_configs: [{targets: [%s]}]}]\n",
		strings.Join(rules, ", "), `"`+strings.Join(targets, `", "`)+`"`)
	writeFile(t, conf, text)
	addr = FreeAddress(t)
	serve(t, syscall.SIGTERM, "http://"+addr+"/-/ready", filepath.Join(dir, "log"), nil, "prometheus",
		"--config.file="+conf, "--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address="+addr)
	return addr
}
