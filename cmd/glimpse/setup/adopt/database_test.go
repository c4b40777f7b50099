package adopt

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func hasAction(r *Result, section string) bool {
	return slices.ContainsFunc(r.Report.entries, func(e *entry) bool { return e.kind == Action && e.section == section })
}

func TestConnectionKeepsItsProtection(t *testing.T) {
	const py, c = "mysql+pymysql://glance:p@db/glance", "mysql://glance:p@db/glance"
	for name, test := range map[string]struct {
		url, file, want string // FILE is the parameter for the option file
		action          bool
	}{
		"operator with TLS":    {py + "?FILE", "[client]\nssl-ca=/ca.pem\nssl=1", py + "?ssl_ca=/ca.pem", false},
		"operator without TLS": {py + "?FILE", "[client]\nssl=0", py, false},
		"client certificate": {
			py + "?charset=utf8&FILE", "\ufeff[Client]\r\nssl-cert = '/a b.pem'\rssl_key=\"/k&.pem\"\r\n#ssl-ca=/old\r\n",
			py + "?charset=utf8&ssl_cert=/a%20b.pem&ssl_key=/k%26.pem", false,
		},
		"the URL has priority": {py + "?ssl_ca=/url.pem&FILE", "[client]\nssl-ca=/file.pem\nuser=x\nhost=y", py + "?ssl_ca=/url.pem", false},
		"CA with ssl=0":        {py + "?FILE", "[client]\nssl-ca=/ca.pem\nssl=0\nssl-mode=DISABLED", py + "?ssl_ca=/ca.pem", false},
		"ssl alone":            {c + "?FILE", "[client]\nssl", c + "?ssl_mode=REQUIRED", false},
		"ssl and a check":      {c + "?ssl_verify_cert=true&FILE", "[client]\nssl=1", c + "?ssl_verify_cert=true", false},
		"server certificate":   {c + "?FILE", "[client]\nssl-verify-server-cert", c + "?ssl_verify_identity=true", false},
		"mode":                 {c + "?FILE", "[client]\nssl-mode=verify_ca", c + "?ssl_verify_cert=true", false},
		"comment after a mode": {c + "?FILE", "[client]\nssl-mode=VERIFY_IDENTITY # since May", c + "?ssl_verify_identity=true", false},
		"# in a value":         {c + "?FILE", "[client]\nssl-ca=/a#b\\sc.pem\t#old", c + "?ssl_ca=/a%23b%20c.pem", false},
		"# for PyMySQL":        {py + "?FILE", "[client]\nssl-ca=/a #b\\s", py + "?ssl_ca=/a%20%23b%5Cs", false},
		"no-break spaces":      {py + "?FILE", "[client]\nssl-ca\u00a0=\u00a0/ca.pem", py + "?ssl_ca=/ca.pem", false},
		"groups of PyMySQL": {
			py + "?FILE&read_default_group=tripleo", "[mysqld]\nssl-key=/k\n[tripleo]\nssl-ca=/ca.pem\n[client]\nsocket=/s\n!includedir /d",
			py + "?ssl_ca=/ca.pem", false,
		},
		"groups of the library": {
			c + "?FILE&read_default_group=g", "[g]\nport=1\n[client]\nport=2\nsocket=/s", "mysql://glance:p@db:1/glance", false,
		},
		"login": {
			"mysql+pymysql://?FILE", "[client]\nuser=glance\npassword=a@b?c+%\nhost=::1\nport=3307\ndatabase=images",
			"mysql+pymysql://glance:a%40b%3Fc%2B%25@[::1]:3307/images", false,
		},
		"missing file":       {py + "?read_default_file=/nonexistent/my.cnf", "", py, true},
		"included files":     {c + "?FILE", "!includedir /etc/my.cnf.d", c, true},
		"folder with CAs":    {py + "?FILE", "[client]\nssl-capath=/certs\nssl=1", py + "?ssl_verify_identity=true", true},
		"revoked":            {c + "?FILE", "[client]\nssl-ca=/ca.pem\nssl-crl=/crl.pem", c + "?ssl_ca=/ca.pem", true},
		"ciphers in the URL": {py + "?ssl_cipher=HIGH", "", py + "?ssl_mode=REQUIRED", true},
		"other parameter":    {py + "?plugin=dbcounter", "", py, false},
	} {
		file := filepath.Join(t.TempDir(), "my.cnf")
		testkit.Must(t, os.WriteFile(file, []byte(test.file), 0o600))
		r, _ := convert(t, "[database]\nconnection = "+strings.Replace(test.url, "FILE", "read_default_file="+file, 1))
		if got := r.value("registry.url"); got != test.want || hasAction(r, "database") != test.action {
			t.Errorf("%s: got %s, want %s\n%s", name, got, test.want, printed(r))
		}
	}
}

func TestLimitsTakeEveryLogin(t *testing.T) {
	for options, action := range map[string]bool{
		"application_credential_id application_credential_name application_credential_secret": false,
		"auth_plugin token passcode oauth2_client_id client_secret":                           false,
		"endpoint_idd": true,
	} {
		r, _ := convert(t, "[oslo_limit]\n"+strings.ReplaceAll(options+" ", " ", " = x\n"))
		if hasAction(r, "oslo_limit") != action {
			t.Errorf("%s:\n%s", options, printed(r))
		}
	}
}
