//go:build servers

package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// setup is a configuration of both services, and the sequences for it. In the lines, FILES
// stands for the folder of the files, and WEBPORT for the port of a web server.
type setup struct {
	name      string
	glance    string   // lines of glance-api.conf
	glimpse   []string // settings
	sequences []sequence

	// store returns the keys of a further store of Glimpse, with this bucket or container; nil: there is none.
	store func(t *testing.T, container string) []string
}

// files are the contents of the files that the setups use.
var files = map[string]string{"policy.yaml": changedRules, "open.yaml": openRules, "protections.conf": protectedProperties}

const filters = "[import_filtering_opts]\nallowed_hosts = [127.0.0.1]\nallowed_ports = [WEBPORT]\n"

// setups returns the configurations. Each of them takes some seconds to start.
func setups() []setup {
	all := []setup{
		{name: "default", glance: filters, sequences: slices.Concat(discovery(), creation(), showing(), lists(), patches(), data(), members(), stores())},
		{name: "imports and metadefs", glance: filters, glimpse: []string{"import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[WEBPORT]"}, sequences: slices.Concat(imports(), tasks(), caches(), metadefs())},
		{
			name:      "visible locations and small quotas",
			glance:    filters + "[DEFAULT]\nshow_multiple_locations = true\nshow_image_direct_url = true\nimage_member_quota = 2\nimage_tag_quota = 3\nimage_property_quota = 3\nimage_location_quota = 3\n",
			glimpse:   []string{"import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[WEBPORT]", "api.show_multiple_locations=true", "api.show_image_direct_url=true", "api.image_member_quota=2", "api.image_tag_quota=3", "api.image_property_quota=3", "api.image_location_quota=3"},
			sequences: slices.Concat(locations(), quotas()),
		},
		{
			name:      "changed rules",
			glance:    "[DEFAULT]\nshow_multiple_locations = true\nshow_image_direct_url = true\n[oslo_policy]\npolicy_file = FILES/policy.yaml\n",
			glimpse:   []string{"auth.policy_file=FILES/policy.yaml", "api.show_multiple_locations=true", "api.show_image_direct_url=true"},
			sequences: policies(),
		},
		{
			name:      "open rules",
			glance:    "[oslo_policy]\npolicy_file = FILES/open.yaml\n",
			glimpse:   []string{"auth.policy_file=FILES/open.yaml"},
			sequences: policies(),
		},
		{
			name:      "protected properties and a storage quota",
			glance:    "[DEFAULT]\nproperty_protection_file = FILES/protections.conf\nproperty_protection_rule_format = roles\nuser_storage_quota = 25B\n",
			glimpse:   []string{"auth.property_protection_file=FILES/protections.conf", "api.user_storage_quota=25"},
			sequences: slices.Concat(protections(), storage()),
		},
	}
	return numbered(all)
}

// numbered gives each sequence its number.
func numbered(all []setup) []setup {
	number := 0
	for _, s := range all {
		for i := range s.sequences {
			number++
			s.sequences[i].number = number
		}
	}
	return all
}

// trustedHeaders makes Glance read the identity of clients from headers, and apply the default
// policy of its newest version.
const trustedHeaders = `[DEFAULT]
enforce_secure_rbac = true
[oslo_policy]
enforce_new_defaults = true
policy_file = /nonexistent
[paste_deploy]
config_file = %s
`

func write(t *testing.T, file, text string) {
	t.Helper()
	testkit.Must(t, os.WriteFile(file, []byte(text), 0o644))
}

// environment contains the servers that all setups share. It starts when it is needed.
type environment struct {
	t     *testing.T
	files string // folder
	web   *testenv.Web
}

// start starts a web server for locations and imports, and writes the files.
func (e *environment) start() {
	if e.web != nil {
		return
	}
	e.web, e.files = testenv.Nginx(e.t, ""), e.t.TempDir()
	for name, text := range files {
		write(e.t, filepath.Join(e.files, name), text)
	}
	for _, name := range []string{"a", "b", "c", "d", "e", "f"} {
		write(e.t, filepath.Join(e.web.Root, name), content)
	}
	write(e.t, filepath.Join(e.web.Root, "empty"), "")
}

// fill replaces the placeholders of a configuration.
func (e *environment) fill(lines string) string {
	e.start()
	return strings.NewReplacer("FILES", e.files, "WEBPORT", e.web.URL[strings.LastIndex(e.web.URL, ":")+1:]).Replace(lines)
}

// startGlance starts a Glance for the setup.
func (e *environment) startGlance(t *testing.T, r *testenv.GlanceRelease, s setup) service {
	t.Helper()
	dsn := testenv.MariaDB(t)
	r.CreateTables(t, dsn)
	file, folder := filepath.Join(t.TempDir(), "paste.ini"), t.TempDir()
	write(t, file, strings.Replace(r.ReadFile(t, "/etc/glance/glance-api-paste.ini"), " unauthenticated-context ", " context ", 1))
	g := r.Start(t, dsn, folder, fmt.Sprintf(trustedHeaders, file), e.fill(s.glance))
	return service{base: "http://" + g.Addr, names: []string{g.Addr, "HOST", folder, "MAIN", g.Spare, "SPARE", e.web.URL, "WEB"}}
}

// startGlimpse starts a node of a version for the setup.
func (e *environment) startGlimpse(t *testing.T, program string, s setup) service {
	t.Helper()
	e.start()
	sets := []string{ // the database compares texts as Glance's does
		"registry.url=" + testenv.MariaDB(t),
		"auth.mode=trusted-headers", "stores.main.path=main", "stores.main.description=first",
		"stores.spare.type=file", "stores.spare.path=spare", "stores.web.type=http",
	}
	for _, line := range s.glimpse {
		sets = append(sets, e.fill(line))
	}
	store, container := s.storeSettings(t)
	n := testenv.NewGlimpse(t, append(sets, store...)...)
	n.SetBinary(program)
	n.Start()
	names := []string{n.API, "HOST", e.web.URL, "WEB", container, "CONTAINER"}
	for _, folder := range []string{"main", "spare", "other"} {
		names = append(names, filepath.Join(n.Dir, folder), strings.ToUpper(folder))
	}
	return service{base: "http://" + n.API, names: names}
}
