//go:build servers

package engine_test

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"regexp"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

// withoutTLS returns the URL of a proxy that hides the TLS support of a MariaDB server.
func withoutTLS(t *testing.T, url string) string {
	address := regexp.MustCompile(`@([^/]*)/`)
	server := address.FindStringSubmatch(url)[1]
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer client.Close()
				s, err := net.Dial("tcp", server)
				if err != nil {
					return
				}
				defer s.Close()
				greeting := make([]byte, 4<<10)
				n, err := s.Read(greeting)
				if err != nil {
					return
				}
				// The version ends with 0. The connection id (4 bytes), a part of the
				// salt (9 bytes) and the capabilities follow; the bit 0x0800 is TLS.
				version := bytes.IndexByte(greeting[5:n], 0)
				greeting[5+version+1+4+9+1] &^= 0x08
				if _, err := client.Write(greeting[:n]); err != nil {
					return
				}
				go func() {
					_, _ = io.Copy(s, client)
					s.Close()
				}()
				_, _ = io.Copy(client, s)
			}()
		}
	}()
	return address.ReplaceAllLiteralString(url, "@"+l.Addr().String()+"/")
}

func TestTLSWithPrivateCA(t *testing.T) {
	url := strings.Replace(testenv.MariaDB(t), "mysql:", "mysql+pymysql:", 1) + "?charset=utf8"
	byName := strings.Replace(url, "@127.0.0.1:", "@localhost:", 1) // the certificate is for the address
	ca := "&ssl_ca=" + testenv.MariaDBCertificate(t)
	for name, c := range map[string]struct {
		url       string
		encrypted bool
		warning   bool
		refused   string
	}{
		"default":                          {url: url, encrypted: true},
		"default without TLS":              {url: withoutTLS(t, url)},
		"disabled":                         {url: url + "&ssl_mode=DISABLED"},
		"disabled for PyMySQL":             {url: url + "&ssl_disabled=true"},
		"disabled for the driver":          {url: url + "&tls=false"},
		"required without TLS":             {url: withoutTLS(t, url) + "&ssl_mode=REQUIRED", refused: "does not support TLS"},
		"private CA":                       {url: url + ca, encrypted: true},
		"another name":                     {url: byName + ca, refused: "certificate"},
		"another name that is not checked": {url: byName + ca + "&ssl_verify_cert=true", encrypted: true},
		"another name that is checked":     {url: byName + ca + "&ssl_verify_cert=true&ssl_verify_identity=true", refused: "certificate"},
		"unknown CA":                       {url: url + "&ssl_verify_cert=true", refused: "certificate"},
		"unknown CA that is not checked":   {url: url + "&ssl_mode=REQUIRED", encrypted: true},
		"preferred":                        {url: url + "&ssl_mode=PREFERRED", encrypted: true},
		"preferred without TLS":            {url: withoutTLS(t, url) + "&ssl_mode=PREFERRED", warning: true},
		"preferred with CA, without TLS":   {url: withoutTLS(t, url) + "&ssl_mode=PREFERRED" + ca, refused: "does not support TLS"},
		"disabled without TLS":             {url: withoutTLS(t, url) + "&ssl_mode=DISABLED"},
	} {
		t.Run(name, func(t *testing.T) {
			if c.refused != "" {
				db, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: c.url})
				if err == nil {
					_ = db.Close()
				}
				if err == nil || !strings.Contains(err.Error(), c.refused) {
					t.Errorf("%v, want %q", err, c.refused)
				}
				return
			}
			var cipher string
			var log bytes.Buffer
			if err := sqltest.Open(t, sqlstore.Config{URL: c.url, Log: slog.New(slog.NewTextHandler(&log, nil))}).Pool.QueryRow("SHOW STATUS LIKE 'Ssl_cipher'").Scan(new(string), &cipher); err != nil || (cipher != "") != c.encrypted {
				t.Errorf("cipher %q, %v", cipher, err)
			}
			if got := strings.Count(log.String(), "offers no TLS"); got > 1 || (got == 1) != c.warning {
				t.Errorf("%d warnings", got)
			}
		})
	}
}
