package diagnosis

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry/base/secret"
)

func TestExpiryIsReportedInTimeWithItsRemedy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 28 * 24 * time.Hour
		for _, c := range []struct {
			key          string
			left         time.Duration
			verb, remedy string // "": no warning
		}{
			{"listen.tls.cert", limit + time.Second, "", ""},
			{"listen.tls.cert", limit, "expires", "reads by itself"},
			{"cluster.tls.cert", time.Second, "expires", "cluster cert renew"},
			{"cluster.tls.ca", 0, "has expired", "replace the CA"},
			{"registry.ca_file", -limit, "has expired", "restart"},
		} {
			var log strings.Builder
			all := []Expiry{{c.key, time.Now().Add(c.left)}}
			WarnOfExpiries(t.Context(), all, slog.New(slog.NewTextHandler(&log, nil)))
			if got := log.String(); (got == "") != (c.verb == "") || !strings.Contains(got, c.verb) || !strings.Contains(got, c.remedy) {
				t.Errorf("%+v: %q", c, got)
			}
			if due := DueExpiries(all); (len(due) == 0) != (c.verb == "") || all[0].IsReloaded() == (c.remedy == "restart") {
				t.Errorf("%+v: due %v, reloaded %v", c, due, all[0].IsReloaded())
			}
		}
	})
}

func TestExpiryOfCAHidesOnlyCertificateThatEndsWithIt(t *testing.T) {
	end := time.Now()
	want := []Expiry{{"cluster.tls.ca", end}, {"cluster.tls.cert", end.Add(-time.Hour)}, {"listen.tls.cert", end}}
	if got := DueExpiries(append(want, Expiry{"cluster.tls.cert", end})); !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}

func TestExpiriesCoverOnlyFilesInUse(t *testing.T) {
	file := testkit.SelfSigned(t, "any").File()
	var unused config.Config
	l, n := &unused.Listen, &unused.Notifications
	for _, key := range []*string{
		&l.TLS.Cert, &l.TLS.ClientCA, &l.OpsTLS.Cert, &n.SSLCertFile, &n.SSLCAFile, &n.WebhookCAFile,
		&unused.Cluster.TLS.CA, &unused.Cluster.TLS.Cert, &unused.Registry.CAFile,
	} {
		*key = file
	}
	damaged := testkit.TempFile(t, []byte("-----BEGIN CERTIFICATE-----\nMAA=\n-----END CERTIFICATE-----"))
	for i, c := range []struct {
		want string
		use  func(*config.Config)
	}{
		{"[]", func(c *config.Config) { c.Notifications.SSL = true }},
		{"[]", func(c *config.Config) { c.Notifications.TransportURL = "set" }},
		{"[]", func(c *config.Config) { c.Auth.Keystone.CAFile = damaged }},
		{"[auth.keystone.cafile]", func(c *config.Config) { c.Auth.Keystone.CAFile = file }},
		{"[listen.tls.cert listen.tls.client_ca]", func(c *config.Config) { c.Listen.TLS.Address = "set" }},
		{"[listen.ops_tls.cert listen.ops_tls.client_ca]", func(c *config.Config) { c.Listen.OpsTLS.ClientCA = file }},
		{"[cluster.tls.ca cluster.tls.cert]", func(c *config.Config) { c.Cluster.Label = "set" }},
		{"[notifications.webhook_ca_file]", func(c *config.Config) { c.Notifications.WebhookURL = "set" }},
		{"[registry.ca_file]", func(c *config.Config) { c.Registry.Upstream = "set" }},
		{"[notifications.ssl_ca_file notifications.ssl_cert_file]", func(c *config.Config) {
			c.Notifications.TransportURL, c.Notifications.SSL = "set", true
		}},
		{"[registry.url.ssl_ca registry.url.ssl_cert]", func(c *config.Config) {
			c.Registry.URL = secret.Text("mysql://u:p?@db/glance?ssl_ca=" + file + "&ssl_cert=" + file)
		}},
		{"[stores.a.ca_file stores.b.cacert]", func(c *config.Config) {
			c.Stores = map[string]config.Store{
				"a": {"type": "http", "ca_file": file},
				"b": {"type": "s3", "endpoint": "https://127.0.0.1:1", "bucket": "b", "access_key": "a", "secret_key": "s", "cacert": file},
			}
		}},
	} {
		conf := unused
		c.use(&conf)
		var keys []string
		for _, e := range ReadExpiries(conf) {
			keys = append(keys, e.Key)
		}
		if fmt.Sprint(keys) != c.want {
			t.Errorf("case %d: got %v, want %s", i, keys, c.want)
		}
	}
}
