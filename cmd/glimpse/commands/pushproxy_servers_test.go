//go:build servers

package commands

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/checksums"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/packet"
)

// useProxy sets the proxy of the commands.
func useProxy(t *testing.T, proxy string) {
	_, _ = http.ProxyFromEnvironment(&http.Request{URL: &url.URL{}}) // its first call keeps the variables for all later tests
	for name, value := range map[string]string{"http_proxy": proxy, "https_proxy": proxy, "no_proxy": ""} {
		t.Setenv(name, value)
		t.Setenv(strings.ToUpper(name), value)
	}
}

func TestDailyJobGetsNewFilesThroughSquid(t *testing.T) {
	proxy, dir := "http://user:sesame@"+testenv.Squid(t), t.TempDir()
	useProxy(t, proxy)
	testenv.FakeDNS(t) // knows no name
	s := startTestNode(t, `import.allowed_hosts=["*.example.test"]`, "import.allowed_ports=[]", "import.proxy="+proxy)
	files := http.FileServer(http.Dir(dir))
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.URL.Path = filepath.Base(r.URL.Path)
		if strings.Contains(r.RequestURI, "/stubborn/") { // so that the copy has an age without a wait
			w.Header().Set("Age", "100")
		}
		files.ServeHTTP(w, r)
	}))
	defer mirror.Close()
	site := strings.Replace(mirror.URL, "127.0.0.1", "mirror.example.test", 1)
	vendor, err := openpgp.NewEntity("Vendor", "", "", &packet.Config{Algorithm: packet.PubKeyAlgoEdDSA})
	testkit.Must(t, err)
	publish := func(disk string) {
		var key, signature strings.Builder
		list := fmt.Sprintf("%x  a.raw\n%[1]x  a.img\n", sha256.Sum256([]byte(disk)))
		testkit.Must(t, vendor.Serialize(&key))
		testkit.Must(t, openpgp.DetachSign(&signature, vendor, strings.NewReader(list), nil))
		for name, text := range map[string]string{"a.raw": disk, "a.img": disk, "SUMS": list, "SUMS.sig": signature.String(), "key": key.String()} {
			testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
			testkit.Must(t, os.Chtimes(filepath.Join(dir, name), time.Time{}, time.Unix(1e9, 0))) // a comparison of times shows no change
		}
	}
	const job = "push -q --from %s/%s --checksums %[1]s/SUMS --keyring %[3]s/key --if-changed --hide-others"
	for _, disk := range []string{"monday", "tuesday"} {
		publish(disk)
		for _, file := range []string{"a.raw", "a.img"} { // the service downloads the first one
			id := strings.TrimSpace(s.user(fmt.Sprintf(job, site, file, dir), 0))
			if got := s.user("pull -q "+id+" -", 0); got != disk {
				t.Errorf("%s: got %q, want %q", file, got, disk)
			}
		}
	}
	for list, isOld := range map[string]bool{"/SUMS": false, "/stubborn/SUMS": true} {
		var warning string
		_, _, err := checksums.Lookup(t.Context(), checksums.Query{List: site + list, Path: "a.raw", Warn: func(text string) { warning = text }})
		if err != nil || strings.Contains(warning, "may be old") != isOld {
			t.Errorf("%s: got %q, %v", list, warning, err)
		}
	}
}

func TestRefusalsOfSquidAreNamed(t *testing.T) {
	squid := testenv.Squid(t)
	testenv.FakeDNS(t)
	for login, want := range map[string]string{"user:sesame": "the proxy refuses", "user:wrong-sesame": "the proxy wants a login"} {
		proxy := "http://" + login + "@" + squid
		useProxy(t, proxy)
		s := startTestNode(t, `import.allowed_hosts=["*.example.test"]`, "import.proxy="+proxy)
		for _, site := range []string{"http://other.example.test", "https://other.example.test"} {
			for _, line := range []string{"--from SITE/a.raw", "--from SITE/a.img", "--from SITE/a.raw --checksums SITE/SUMS"} {
				code, _, errs := runCommand(strings.Fields("push --endpoint " + s.url + " " + strings.ReplaceAll(line, "SITE", site))...)
				if code != 1 || !strings.Contains(errs, want) || strings.Contains(errs, "sesame") || strings.Contains(errs, squid) {
					t.Errorf("%s, %s, %s: exit code %d: %s", login, site, line, code, errs)
				}
			}
		}
	}
}
