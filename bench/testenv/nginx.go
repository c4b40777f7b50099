package testenv

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// nginxConfig uses a single process, because a worker would survive the kill of its master
// process.
const nginxConfig = `daemon off;
master_process off;
pid %[1]s/nginx.pid;
error_log %[1]s/error.log;
events { worker_connections 256; }
http {
  access_log %[1]s/access.log;
  client_body_temp_path %[1]s/body; proxy_temp_path %[1]s/proxy;
  fastcgi_temp_path %[1]s/fastcgi; uwsgi_temp_path %[1]s/uwsgi; scgi_temp_path %[1]s/scgi;
  sendfile on;
%[5]s
  server {
    listen 127.0.0.1:%[2]s;
    root %[3]s;
%[4]s
  }
}
`

// Web is a real nginx that serves a folder.
type Web struct {
	URL  string // without a slash at the end
	Root string // folder that nginx serves
	Logs string // folder of access.log and error.log
	p    *process
}

// Nginx starts an nginx server. lines are added to the server section of its configuration,
// and before comes in front of that section. The server stops at the end of the test.
func Nginx(t testing.TB, lines string, before ...string) *Web {
	t.Helper()
	addr := FreeAddress(t)
	w := &Web{URL: "http://" + addr, Root: t.TempDir(), Logs: t.TempDir()}
	conf := filepath.Join(w.Logs, "nginx.conf")
	text := fmt.Sprintf(nginxConfig, w.Logs, addr[strings.LastIndex(addr, ":")+1:], w.Root, lines, strings.Join(before, "\n"))
	writeFile(t, conf, text)
	w.p = serve(t, syscall.SIGTERM, w.URL, filepath.Join(w.Logs, "out.log"), nil, "nginx", "-e", filepath.Join(w.Logs, "error.log"), "-c", conf)
	return w
}

// Balancer starts an nginx that sends each request to the next backend and never retries. It
// returns the address. The balancer stops at the end of the test.
func Balancer(t testing.TB, backends ...string) (addr string) {
	t.Helper()
	var servers strings.Builder
	for _, b := range backends {
		fmt.Fprintf(&servers, "server %s max_fails=0; ", b)
	}
	// The text closes the server section early, so that an upstream section can follow.
	w := Nginx(t, `location / {
  proxy_pass http://backends; proxy_next_upstream off; proxy_request_buffering off; proxy_buffering off;
  client_max_body_size 0; proxy_http_version 1.1; proxy_set_header Host $http_host;
} }
upstream backends { `+servers.String())
	return strings.TrimPrefix(w.URL, "http://")
}

// Stop stops the server.
func (w *Web) Stop() { w.p.stop(syscall.SIGTERM) }
