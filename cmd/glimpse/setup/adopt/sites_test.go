package adopt

import (
	"strings"
	"testing"
)

func TestSeveralCephClustersGetAdvice(t *testing.T) {
	const stores = "enabled_backends = az1:rbd, az10:rbd, fast:rbd\nshow_image_direct_url = true\n"
	const sites = "[az10]\nrbd_store_ceph_conf = /etc/ceph/az10.conf\n"
	const zones, clones, ids = "stores.az1.zone: az1, stores.az10.zone: az10, stores.fast.zone: az1", "Nova clones", `"az10" for one in "az1"`
	for conf, want := range map[string]map[string]bool{
		stores:         {zones: false, clones: false, ids: true, "cache: ": true},
		stores + sites: {zones: true, clones: true, ids: true, "cache: ": false},
		stores + "show_multiple_locations = true\n" + sites: {zones: true, clones: false},
	} {
		r, text := convert(t, "[DEFAULT]\n"+conf)
		for _, e := range r.Report.entries {
			text += e.text
		}
		for part, wanted := range want {
			if strings.Contains(text, part) != wanted {
				t.Errorf("%q is there: %t\n%s", part, !wanted, text)
			}
		}
	}
}
