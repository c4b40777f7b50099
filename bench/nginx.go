package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// nginx is the server for comparisons. It uses sendfile for cached downloads, proxy_cache
// with slices and a lock for cold ones, and a body in a file for uploads.
type nginx struct {
	*process
	config                        string
	static, cached, small, upload string
	cache                         string
}

const nginxConfig = `worker_processes 2;
daemon off;
pid %[1]s/nginx.pid;
error_log %[1]s/nginx-error.log;
events { worker_connections 1024; }
http {
  access_log off;
  sendfile on;
  sendfile_max_chunk 2m;
  client_max_body_size 0;
  client_body_temp_path %[1]s/body;
  proxy_temp_path %[1]s/proxy-temp;
  fastcgi_temp_path %[1]s/fastcgi; uwsgi_temp_path %[1]s/uwsgi; scgi_temp_path %[1]s/scgi;
  proxy_cache_path %[1]s/nginx-cache keys_zone=c:10m max_size=64g;
  keepalive_requests 1000000;
  server {
    listen 127.0.0.1:%[2]d;%[4]s
    location = /image { alias %[3]s; }
    location = /small { default_type application/json; return 200 '{"id": "5f2e4a8c-0000-4000-8000-000000000000", "name": "x", "status": "active", "tags": [], "visibility": "shared"}'; }
    location = /upload { client_body_in_file_only clean; client_body_buffer_size 1m; proxy_pass http://127.0.0.1:%[2]d/done; proxy_pass_request_body off; proxy_set_header Content-Length ""; }
    location = /done { return 204; }
    location = /cached {
      slice 4m; proxy_cache c; proxy_cache_key $uri$slice_range; proxy_set_header Range $slice_range;
      proxy_cache_lock on; proxy_cache_lock_timeout 1h; proxy_cache_lock_age 1h; proxy_cache_valid 200 206 1h;
      proxy_http_version 1.1; proxy_pass %[5]s;
    }
  }
}
`

// nginx starts the server for an image file. tls contains additional lines for its server
// section, and tlsPorts the ports in these lines.
func (l *workload) nginx(image, tls string, tlsPorts ...int) *nginx {
	return l.startNginx(image, tls, "", tlsPorts...)
}

// nginxBefore starts a server that caches from another one.
func (l *workload) nginxBefore(upstream string) *nginx {
	return l.startNginx("/dev/null", "", upstream)
}

// startNginx starts the server. Its cache reads from upstream, or from its own image if that is "".
func (l *workload) startNginx(image, tls, upstream string, tlsPorts ...int) *nginx {
	port := l.freePort()
	dir := l.TempDir()
	base := fmt.Sprintf("http://127.0.0.1:%d", port)
	if upstream == "" {
		upstream = base + "/image"
	}
	n := &nginx{
		config: fmt.Sprintf(nginxConfig, dir, port, image, tls, upstream), cache: filepath.Join(dir, "nginx-cache"),
		static: base + "/image", cached: base + "/cached", small: base + "/small", upload: base + "/upload",
	}
	file := filepath.Join(dir, "nginx.conf")
	l.check(os.WriteFile(file, []byte(n.config), 0o644))
	l.reportConfig("nginx", "\n"+n.config)
	n.process = l.execNginx(dir, file, append(tlsPorts, port))
	l.check(waitFor(l.ctx, n.small))
	return n
}

// execNginx starts nginx with open sockets for its ports. Their connections use the Reno
// algorithm, as those of glimpse do on a loopback interface. With the default of many hosts, BBR,
// nginx needs up to three times the CPU time there, and the comparison would be unfair.
func (l *workload) execNginx(dir, config string, ports []int) *process {
	cmd := exec.Command("nginx", "-c", config, "-p", dir)
	var inherited strings.Builder
	inherited.WriteString("NGINX=") // the variable with which nginx hands over its sockets at an upgrade
	for i, port := range ports {
		f, err := listenWithReno(l.ctx, port)
		l.check(err)
		defer f.Close()
		cmd.ExtraFiles = append(cmd.ExtraFiles, f)
		inherited.WriteString(strconv.Itoa(3+i) + ";")
	}
	cmd.Env = append(os.Environ(), inherited.String())
	p, err := startCommand(dir, cmd)
	l.check(err)
	l.Cleanup(p.stop)
	for _, f := range cmd.ExtraFiles { // Start has made the sockets blocking, and a worker could then wait in accept
		l.check(unix.SetNonblock(int(f.Fd()), true))
	}
	return p
}

// listenWithReno opens a port on the loopback interface. Accepted connections inherit the
// algorithm.
func listenWithReno(ctx context.Context, port int) (*os.File, error) {
	c := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		var err error
		failed := raw.Control(func(fd uintptr) { err = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno") })
		return errors.Join(failed, err)
	}}
	l, err := c.Listen(ctx, "tcp4", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return nil, err
	}
	defer l.Close()
	return l.(*net.TCPListener).File()
}

// purge deletes the files of the cache, so that nginx reads the data from its backend again.
func (n *nginx) purge() error {
	entries, err := os.ReadDir(n.cache)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.RemoveAll(filepath.Join(n.cache, e.Name())); err != nil {
			return err
		}
	}
	return nil
}
