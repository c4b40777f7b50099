package commands

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/ops/activity"
	"glimpse/cmd/glimpse/ops/status"
	"glimpse/proxy/reports/history"
)

func TestFiguresCountEachByteOfAnotherService(t *testing.T) {
	behind := startTestNode(t, "cache.disk.size=0")
	id := behind.push("--name a --disk-format raw --container-format bare", largeImage)
	behind.operator("usage --since 1d", 1, "in front of a Glance")
	size := int64(largeImage)
	for _, c := range []struct {
		name, minFree, text string
		sent                int64
		notCached           history.NotCached
	}{
		{"cached", "0.0001%", "66% saved", size, history.NotCached{}},
		{"no space", "99.9999%", "no space 144 MiB", 3 * size, history.NotCached{NoSpace: 3 * size}},
		{"deactivated", "0.0001%", "not cacheable 144 MiB", 3 * size, history.NotCached{NotCacheable: 3 * size}},
	} {
		s := startTestNode(t, "cache.disk.size=0", "cache.disk.min_free="+c.minFree, "registry.url="+behind.url)
		ops := "http://" + strings.TrimPrefix(s.sets[len(s.sets)-3], "listen.ops=")
		if c.name == "deactivated" {
			s.send(http.MethodPost, "/v2/images/"+id+"/actions/deactivate", "", "req-deactivate")
		}
		for range 3 {
			if code, body := s.get(s.url + "/v2/images/" + id + "/file"); code != 200 || int64(len(body)) != size {
				t.Fatalf("%s: %d with %d bytes", c.name, code, len(body))
			}
		}
		testkit.Eventually(t, func() (bool, string) {
			top := decode[status.Report](t, s.operator("top --json", 0)).Total
			_, text := s.get(ops + "/week.json")
			var week status.Savings
			for _, p := range decode[activity.Week](t, text).Periods {
				week.Clients, week.Stores = week.Clients+p.Sent, week.Stores+p.Fetched
			}
			_, metrics := s.get(ops + "/metrics")
			read := fmt.Sprintf(`glimpse_origin_read_bytes_total{for="fill",store="upstream"} %g`, float64(c.sent))
			origin := fmt.Sprintf(`glimpse_sent_bytes_total{tier="origin"} %g`, float64(c.sent))
			// The cache counts the digests too. A transfer that spans two periods loses a byte to rounding.
			return top.Clients>>20 == 3*size>>20 && top.Stores == c.sent && (week.Clients+8)/16 == 3*size/16 &&
					(week.Stores+8)/16 == c.sent/16 && strings.Contains(metrics, read) &&
					(c.sent == size || strings.Contains(metrics, origin)),
				fmt.Sprintf("%s: top %+v, week %+v\n%s", c.name, top, week, metrics)
		})
		want := activity.ImageTraffic{ID: id, Clients: 3 * size, Upstream: c.sent, NotCached: c.notCached}
		u := decode[activity.Usage](t, s.operator("usage --json --since 7d", 0)).Traffic
		if len(u.Images) != 1 || u.Images[0] != want || u.Upstream != c.sent {
			t.Errorf("%s: the usage is %+v", c.name, u)
		}
		s.operator("usage", 0, "clients received 144 MiB", id, c.text)
		s.operator("usage --idle 1d", 1, "does not know the images")
		if top := s.operator("top --json", 0); strings.Contains(top, "sends image "+id) != (c.name == "no space") {
			t.Errorf("%s: the status is %s", c.name, top)
		}
	}
}
