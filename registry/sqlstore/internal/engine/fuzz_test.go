package engine

import (
	"strings"
	"testing"
)

func FuzzURL(f *testing.F) {
	f.Add("mysql+pymysql://glance:p%40ss@db:3306/glance?charset=utf8&ssl_verify_cert=true")
	f.Add("sqlite:////var/lib/glance.sqlite")
	f.Fuzz(func(t *testing.T, raw string) {
		if address, _, _ := strings.Cut(raw, "?"); address != raw {
			raw = address + "?charset=utf8" // the parameters can name files
		}
		if _, a, err := parseURL(raw); err == nil && a.path == "" && a.addr == "" {
			t.Errorf("%q: %+v", raw, a)
		}
	})
}
