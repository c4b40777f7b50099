package adopt

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/base/osloconfig"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

// quoteOption returns a value as a driver needs it. The library of MySQL has escapes and comments, and PyMySQL has neither.
func quoteOption(value string, isPyMySQL bool) string {
	if isPyMySQL {
		return `"` + value + `"`
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\t", `\t`).Replace(value) + `" # it's "quoted"`
}

// The login and the CA reach the URL unchanged. Comments and the text of other groups change nothing.
func FuzzOptionFile(f *testing.F) {
	for _, isPyMySQL := range []bool{false, true} {
		f.Add("glance", "secret", "/ca.pem", "password=other\nssl-key=/k", isPyMySQL)
		f.Add("a@b", "'a' #b@c?d+%2F/", "/a b&c=d.pem", "!include /x\r# [client]", isPyMySQL)
		f.Add("a:b", `a\sb\`, "\"\t", "", isPyMySQL)
	}
	file := filepath.Join(f.TempDir(), "my.cnf")
	f.Fuzz(func(t *testing.T, user, password, ca, other string, isPyMySQL bool) {
		if strings.ContainsAny(user+" "+password+" "+ca, "\r\n") {
			return
		}
		other = strings.ReplaceAll(other, "[", "#[") // begins no group
		text := fmt.Sprintf("[mysqld]\n%s\n[client]\nuser = %s\npassword=%s\n# ssl-ca=/old\nssl-ca=%s\n[mysqldump]\n%[1]s",
			other, quoteOption(user, isPyMySQL), quoteOption(password, isPyMySQL), quoteOption(ca, isPyMySQL))
		testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
		u, c := &connection{"mysql://db/glance", []string{"read_default_file=" + escape(file)}}, &converter{Result: &Result{}}
		c.addOptionFile(u, isPyMySQL, osloconfig.Name{})
		m := serverAddress.FindStringSubmatch(u.address)
		if m == nil || image.Unescape(m[2]) != user || image.Unescape(m[3]) != password || m[4] != "db" || m[6] != "glance" {
			t.Errorf("%q gives %s", text, u.address)
		}
		if u.get("ssl_ca") != ca || len(u.parameters) > 2 || sqlstore.CheckURL(u.address) != nil {
			t.Errorf("%q gives %s with %q", text, u.address, u.parameters)
		}
	})
}
