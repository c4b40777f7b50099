package testenv

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
)

// apacheConfig forwards the path /image, as DevStack does for Glance.
const apacheConfig = `ServerRoot %s
ServerName localhost
Listen %s
PidFile httpd.pid
ErrorLog error.log
User nobody
Group nogroup
StartServers 1
LoadModule mpm_event_module /usr/lib/apache2/modules/mod_mpm_event.so
LoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so
LoadModule env_module /usr/lib/apache2/modules/mod_env.so
LoadModule proxy_module /usr/lib/apache2/modules/mod_proxy.so
LoadModule proxy_http_module /usr/lib/apache2/modules/mod_proxy_http.so
KeepAlive Off
SetEnv proxy-sendchunked 1
ProxyPass /image %s retry=0
`

// renegotiationConfig asks for an optional client certificate when the path is known.
const renegotiationConfig = `LoadModule ssl_module /usr/lib/apache2/modules/mod_ssl.so
SSLEngine on
SSLProtocol TLSv1.2
SSLCertificateFile %[1]s
SSLCACertificateFile %[1]s
SSLCertificateKeyFile %[2]s
<Location /image>
SSLVerifyClient optional
</Location>
`

// Apache starts an Apache in front of an Image API, and returns the new endpoint. It stops at the end of the test.
func Apache(t testing.TB, endpoint string) string {
	t.Helper()
	return "http://" + startApache(t, endpoint, "")
}

// RenegotiatingApache is Apache with TLS, which it renegotiates for each request. Clients must trust the file ca.
func RenegotiatingApache(t testing.TB, endpoint string) (url, ca string) {
	t.Helper()
	cert, key := Certificate(t)
	return "https://" + startApache(t, endpoint, fmt.Sprintf(renegotiationConfig, cert, key)), cert
}

func startApache(t testing.TB, endpoint, settings string) string {
	t.Helper()
	dir, addr := t.TempDir(), FreeAddress(t)
	conf := filepath.Join(dir, "httpd.conf")
	writeFile(t, conf, fmt.Sprintf(apacheConfig, dir, addr, endpoint)+settings)
	serve(t, syscall.SIGTERM, "http://"+addr, filepath.Join(dir, "log"), nil, "apache2", "-DFOREGROUND", "-f", conf)
	return addr + "/image"
}
