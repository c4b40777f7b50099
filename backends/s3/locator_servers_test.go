//go:build servers

package s3

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// parseWithGlance parses URLs with the code of Glance.
const parseWithGlance = `
import json, sys
from glance_store._drivers import s3
for uri in json.load(sys.stdin):
    loc = s3.StoreLocation({}, None)
    try:
        loc.parse_uri(uri)
        print(json.dumps([loc.accesskey or "", getattr(loc, "secretkey", None) or "", loc.s3serviceurl, loc.bucket, loc.key, loc.get_uri() if loc.accesskey else uri]))
    except Exception:
        print("null")
`

func checkGlanceReads(t *testing.T, uris []string) [][]string {
	t.Helper()
	testenv.NeedFile(t, "/usr/lib/python3/dist-packages/glance_store/_drivers/s3.py")
	in, err := json.Marshal(uris)
	testkit.Must(t, err)
	cmd := exec.CommandContext(t.Context(), "/usr/bin/python3", "-c", parseWithGlance)
	cmd.Stdin, cmd.Stderr = strings.NewReader(string(in)), os.Stderr
	out, err := cmd.Output()
	testkit.Must(t, err)
	var all [][]string
	for line := range strings.Lines(string(out)) {
		var one []string
		testkit.Must(t, json.Unmarshal([]byte(line), &one))
		all = append(all, one)
	}
	if len(all) != len(uris) {
		t.Fatalf("%d answers for %d URLs", len(all), len(uris))
	}
	return all
}

var locations = map[string]location{
	"s3://AK:SK@host/b/k":                   {"AK", "SK", "host", "b", "k"},
	"s3+https://AK:SK@host/b/k":             {"AK", "SK", "host", "b", "k"},
	"s3+http://AK:SK@host:8080/b/k":         {"AK", "SK", "host:8080", "b", "k"},
	"s3+https://AK:S/K+/=x@host/b/k":        {"AK", "S/K+/=x", "host", "b", "k"},
	"s3://AK:SK@host/path/to/b/k":           {"AK", "SK", "host/path/to", "b", "k"},
	"s3+https://host/b/k":                   {"", "", "host", "b", "k"},
	"s3://s3-eu-west-1.amazonaws.com/b/k-1": {"", "", "s3-eu-west-1.amazonaws.com", "b", "k-1"},
	"s3://AK:SK@[::1]:9000/b/k":             {"AK", "SK", "[::1]:9000", "b", "k"},
}

var noLocations = []string{
	"", "s3", "s3://", "s3:///", "s3://host", "s3://host/b", "s3:///b/k", "http://host/b/k", "S4://host/b/k", "file:///etc/passwd",
	"s3://AK@host/b/k", "s3://AK:@host/b/k", "s3://:SK@host/b/k", "s3://AK:SK:X@host/b/k", "s3://AK:S@K@host/b/k",
	"s3://AK:SK@https://host/b/k", "s3://https://host/b/k", "s3://AK:SK@host/b/..", "s3://AK:SK@host/../k", "s3://AK:SK@host//k",
	"s3://AK:SK@host/b/k?x=y", "s3://AK:SK@host/b/k#x", "s3://AK:SK@host/b/k\n", "s3://AK:SK@host/b k/k", `s3://AK:SK@host\evil/b/k`,
}

// The store must understand every URL in the same way as Glance.
func TestLocationsAreParsedAsInGlance(t *testing.T) {
	var uris []string
	for uri, want := range locations {
		uris = append(uris, uri)
		if got, ok := parseLocation(uri); !ok || got != want {
			t.Errorf("%s: %+v, %t", uri, got, ok)
		}
	}
	for i, g := range checkGlanceReads(t, uris) {
		l := locations[uris[i]]
		want := []string{l.access, l.secret, l.host, l.bucket, l.key, uris[i]}
		if fmt.Sprint(g) != fmt.Sprint(want) {
			t.Errorf("Glance reads %v", g)
		}
	}
	for _, uri := range noLocations {
		if l, ok := parseLocation(uri); ok {
			t.Errorf("%q is parsed as %+v", uri, l)
		}
	}
}

// Both Glance and the store must be able to read the locations that the store writes.
func TestWrittenLocationsAreReadable(t *testing.T) {
	var uris []string
	var want [][]string
	for _, endpoint := range []string{"http://127.0.0.1:7070", "https://s3.example.org", "https://s3.eu-west-1.amazonaws.com", "http://h:1/a/b/"} {
		for _, secret := range []string{"plain", "a/b+c/d=", "with:colon"} {
			c := config(endpoint, "AK", secret)
			s := openStore(t, c)
			at := s.locator("0b3f-k")
			if o, err := s.resolveLocation(at); err != nil || o.bucket != c.Bucket || o.key != "0b3f-k" {
				t.Fatalf("%+v, %v", o, err)
			}
			uris = append(uris, at.Reveal())
			access := "AK"
			if strings.Contains(secret, ":") {
				access, secret = "", ""
			}
			want = append(want, []string{access, secret, s.host, c.Bucket, "0b3f-k", at.Reveal()})
		}
	}
	for i, got := range checkGlanceReads(t, uris) {
		if fmt.Sprint(got) != fmt.Sprint(want[i]) {
			t.Errorf("Glance reads %v, wanted are %v", got, want[i])
		}
	}
}
