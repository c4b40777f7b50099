package compat

import (
	"os"
	"slices"
	"testing"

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
