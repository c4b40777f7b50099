package sqlstore

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestSQLAlchemyURLs(t *testing.T) {
	for raw, want := range map[string]address{
		"mysql+pymysql://glance:p%40ss%2Fword@db.example.org/glance?charset=utf8":         {network: "tcp", addr: "db.example.org:3306", user: "glance", password: "p@ss/word", database: "glance"},
		"mysql+mysqldb://glance:a:b/c?d#e%zz@10.0.0.1:3307/glance?read_timeout=60":        {network: "tcp", addr: "10.0.0.1:3307", user: "glance", password: "a:b/c?d#e%zz", database: "glance"},
		"mysql://glance:5%x%401%@10.0.0.1/glance":                                         {network: "tcp", addr: "10.0.0.1:3306", user: "glance", password: "5%x@1%", database: "glance"},
		"mysql+mysqlconnector://glance@[fd00::1]:3307/glance?use_unicode=1":               {network: "tcp", addr: "[fd00::1]:3307", user: "glance", database: "glance"},
		"mariadb+pymysql://glance:x+y@/glance?unix_socket=/run/mysqld/s.sock":             {network: "unix", addr: "/run/mysqld/s.sock", user: "glance", password: "x+y", database: "glance"},
		"mysql://glance:x@h:3306/glance?collation=utf8mb4_bin&timeout=3s&charset=utf8mb4": {network: "tcp", addr: "h:3306", user: "glance", password: "x", database: "glance", args: "collation=utf8mb4_bin&timeout=3s"},
		"sqlite:///glance.sqlite":           {path: "glance.sqlite"},
		"sqlite:////var/lib/glance.sqlite":  {path: "/var/lib/glance.sqlite"},
		"sqlite:/var/lib/glimpse/reg?istry": {path: "/var/lib/glimpse/reg?istry"},
		"sqlite:registry.db":                {path: "registry.db"},
	} {
		if _, got, err := parseURL(raw); err != nil || got != want {
			t.Errorf("%s: %+v %v, want %+v", raw, got, err, want)
		}
	}
}

func TestErrorNamesUnsupportedParameter(t *testing.T) {
	empty := filepath.Join(t.TempDir(), "ca.pem")
	testkit.Must(t, os.WriteFile(empty, nil, 0o600))
	for args, want := range map[string]string{
		"read_default_file=/etc/my.cnf": "read_default_file",
		"ssl_capath=/etc/ssl":           "ssl_capath",
		"sql_mode=TRADITIONAL":          "sql_mode",
		"charset=latin1":                "charset",
		"ssl_ca=/no/such/file":          "/no/such/file",
		"ssl_ca=" + empty:               "contains no certificate",
		"ssl_cert=/no/such/file":        "ssl_cert",
		"ssl_verify_cert=perhaps":       "ssl_verify_cert",
		"ssl_mode=SOME":                 "VERIFY_CA",
		"unexpected@s3cret=1":           "the database URL must be",
	} {
		err := CheckURL("mysql+pymysql://glance:s3cret@h/glance?" + args)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}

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
		"without":                          {url: url},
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
				db, err := Open(t.Context(), Config{URL: c.url})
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
			if err := openDB(t, Config{URL: c.url, Log: slog.New(slog.NewTextHandler(&log, nil))}).pool.QueryRow("SHOW STATUS LIKE 'Ssl_cipher'").Scan(new(string), &cipher); err != nil || (cipher != "") != c.encrypted {
				t.Errorf("cipher %q, %v", cipher, err)
			}
			if got := strings.Count(log.String(), "offers no TLS"); got > 1 || (got == 1) != c.warning {
				t.Errorf("%d warnings", got)
			}
		})
	}
}
