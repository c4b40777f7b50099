package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// squidConfig keeps every answer for an hour, as the default rules do with a file that is some hours old. Squid asks only
// its file for names, and connects only to loopback.
const squidConfig = `http_port %[2]s
visible_hostname squid.test
pid_filename none
cache_log /dev/null
access_log none
netdb_filename none
pinger_enable off
cache_mem 8 MB
max_filedescriptors 256
hosts_file %[1]s/hosts
dns_nameservers 127.0.0.1
refresh_pattern /stubborn/ 60 100%% 60 override-lastmod ignore-reload
refresh_pattern . 60 100%% 60 override-lastmod
auth_param basic program /usr/lib/squid/basic_ncsa_auth %[1]s/users
acl known proxy_auth REQUIRED
acl mirror dstdomain -n mirror.example.test
http_access deny !known
http_access allow mirror
http_access deny all
`

// Squid starts a caching proxy and returns its address. It wants the login user:sesame, and allows only the host
// mirror.example.test, which is this machine. For paths with /stubborn/, it ignores no-cache. It stops at the end of the test.
func Squid(t testing.TB) (addr string) {
	t.Helper()
	squid, addr := program(t, "squid"), FreeAddress(t)
	dir, err := os.MkdirTemp("", "glimpse-squid-") // another user can't enter the folders of t.TempDir
	check(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	check(t, os.Chmod(dir, 0o755))
	for name, text := range map[string]string{
		"squid.conf": fmt.Sprintf(squidConfig, dir, addr),
		"hosts":      "127.0.0.1 mirror.example.test\n",
		"users":      "user:$apr1$glimpse$lM0wKWlMpRXcoozhNF8PE/\n",
	} {
		writeFile(t, filepath.Join(dir, name), text)
		check(t, os.Chmod(filepath.Join(dir, name), 0o644))
	}
	service := fmt.Sprint("glimpse", os.Getpid())
	cmd := exec.Command(squid, "-N", "-d", "1", "-n", service, "-f", filepath.Join(dir, "squid.conf"))
	if os.Getuid() == 0 { // if Squid changed its user by itself, it would survive a crash of the test
		const nobody = 65534
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	p := launchCommand(t, filepath.Join(dir, "out.log"), cmd)
	t.Cleanup(func() {
		p.stop(syscall.SIGKILL)
		segments, _ := filepath.Glob("/dev/shm/" + service + "-*.shm") // a killed Squid leaves its shared memory
		for _, name := range segments {
			os.Remove(name)
		}
	})
	check(t, p.waitForPort(addr))
	return addr
}
