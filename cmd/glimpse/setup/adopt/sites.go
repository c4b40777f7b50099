package adopt

import (
	"fmt"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/config"
	"glimpse/registry/base/osloconfig"
)

// cephStore is a store of the type rbd.
type cephStore struct {
	id   string
	conf string // the configuration file names the cluster
}

// cephStores returns the Ceph stores of enabled_backends, and the ids of all its stores.
func (c *converter) cephStores() (ceph []cephStore, all []string) {
	backends, _ := c.Get("DEFAULT", "enabled_backends")
	pairs, _ := backends.Pairs() // convertStores reports the error
	for _, p := range pairs {
		all = append(all, p.Key)
		if p.Value != "rbd" {
			continue
		}
		conf, ok := store{c, p.Key, p.Key}.get("rbd_store_ceph_conf")
		if !ok {
			conf.Text = "/etc/ceph/ceph.conf"
		}
		ceph = append(ceph, cephStore{p.Key, conf.Text})
	}
	return ceph, all
}

// hasSites reports whether the stores are in several Ceph clusters, as in a cloud with one cluster for each site.
func (c *converter) hasSites() bool {
	ceph, _ := c.cephStores()
	return slices.ContainsFunc(ceph, func(s cephStore) bool { return s.conf != ceph[0].conf })
}

// suggestZones sets no zone, because only the operator knows where nodes will run.
func (c *converter) suggestZones() {
	backends := osloconfig.Name{Section: "DEFAULT", Option: "enabled_backends"}
	ceph, all := c.cephStores()
	var ids, keys []string
	for _, s := range ceph {
		ids = append(ids, s.id)
		first := ceph[slices.IndexFunc(ceph, func(o cephStore) bool { return o.conf == s.conf })] // pools of one cluster share a zone
		path := "stores." + s.id + ".zone"
		if !slices.ContainsFunc(c.document.keys, func(k documentKey) bool { return k.path == path }) {
			keys = append(keys, fmt.Sprintf("%.80s: %.64s", path, first.id))
		}
	}
	for _, text := range config.DescribeConfusedStores(ids, all) {
		c.Report.add(Check, backends, text)
	}
	if !c.hasSites() {
		return
	}
	if len(keys) > 0 {
		c.Report.add(Check, backends, "the stores are in several Ceph clusters, as in a cloud with several sites. For each site where "+
			"a node will run, set node.zone of this node, and the same zone for the site's stores: "+strings.Join(keys, ", ")+". See docs/sites.md")
	}
	if is, _, _ := c.flag("DEFAULT", "show_multiple_locations"); !is {
		c.Report.add(Check, osloconfig.Name{Section: "DEFAULT", Option: "show_multiple_locations"}, "Nova clones at several sites only "+
			"with api.show_multiple_locations: true, or if each site has an endpoint whose nodes give the site's store the highest weight")
	}
}
