//go:build servers

package dial

import (
	"os"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// Go takes the search domains only from /etc/resolv.conf, so the test runs again with a file of its own.
func TestShortNameOutlastsFailureOfSearchDomain(t *testing.T) {
	const inside, short, full = "DIAL_TEST_INSIDE", "server", "server.cloud.test."
	if os.Getenv(inside) == "" {
		testenv.Need(t, "unshare", "mount")
		if os.Geteuid() != 0 {
			t.Skip("a mount needs root")
		}
		file := testkit.TempFile(t, []byte("nameserver 127.0.0.1\nsearch cloud.test\n"))
		testenv.Run(t, []string{inside + "=1"}, "unshare", "--mount", "sh", "-ec",
			`mount --bind "$0" /etc/resolv.conf; exec "$@"`, file, os.Args[0], "-test.run=^"+t.Name()+"$")
		return
	}
	dns, _ := start(t)
	lookUp := func(code byte) error {
		dns.SetCodes(func(name string) byte {
			if strings.EqualFold(name, full) {
				return code
			}
			return testenv.NoSuchName
		})
		_, err := Lookup(t.Context(), short)
		return err
	}
	testkit.Must(t, lookUp(0))
	testkit.Must(t, lookUp(testenv.ServerFailure))
	testkit.WaitUntil(t, "the name is gone", func() bool { return Explain(lookUp(testenv.NoSuchName)) == NoName })
}
