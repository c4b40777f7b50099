package pemfile

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestClientTrustsOnlyItsAuthorities(t *testing.T) {
	testkit.CheckServerTrust(t, func(url, caFile string, insecure bool) error {
		c, err := ClientTLS(caFile, "", "")
		testkit.Must(t, err)
		if insecure {
			c.InsecureSkipVerify = true
		}
		conn, err := tls.Dial("tcp", strings.TrimPrefix(url, "https://"), c)
		if err == nil {
			conn.Close()
		}
		return err
	})
}

func TestClientUsesEachFileOrFails(t *testing.T) {
	own := testkit.SelfSigned(t, "client")
	both, cert, key := own.File(), testkit.TempFile(t, own.Cert), testkit.TempFile(t, own.Key)
	cut, _, _ := strings.Cut(string(own.Key), "-----END")
	garbage := testkit.TempFile(t, []byte("-----BEGIN CERTIFICATE-----\nMA==\n-----END CERTIFICATE-----"))
	for i, c := range []struct{ ca, cert, key, want string }{
		{"", cert, key, "<nil>"},
		{"", both, "", "<nil>"},
		{"", "", both, "<nil>"},
		{"missing", "", "", "no such file"},
		{key, "", "", "no certificate"},
		{garbage, "", "", "certificate 1 is damaged"},
		{"", "missing", key, "no such file"},
		{"", cert, "missing", "no such file"},
		{"", key, key, "no certificate"},
		{"", cert, testkit.TempFile(t, []byte(cut)), "incomplete"},
		{"", cert, testkit.SelfSigned(t, "client").File(), "does not match"},
	} {
		conf, err := ClientTLS(c.ca, c.cert, c.key)
		if !strings.Contains(fmt.Sprint(err), c.want) || err == nil && len(conf.Certificates) != 1 {
			t.Errorf("case %d: want %q, got %v", i, c.want, err)
		}
	}
}
