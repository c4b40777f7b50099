package invitation

import (
	"maps"
	"strings"
	"testing"

	"glimpse/backends/swift"
	"glimpse/bench/testkit"
)

const swiftSites = database + `default_store: west
node: {zone: west}
stores:
  east: {type: swift, zone: east, config_file: swift.conf, default_swift_reference: east}
  west: {type: swift, zone: west, config_file: swift.conf, default_swift_reference: west}
  north: {type: swift, zone: north, config_file: copy.conf, default_swift_reference: north}
  south: {type: swift, zone: south, config_file: swift.conf, default_swift_reference: common}
  all: {type: swift, config_file: swift.conf, default_swift_reference: common}
`

const swiftAccounts = `[DEFAULT]
host = 127.0.0.1:1
auth_address = http://%(HOST)s/v3
user = p:u
key = farsecret-1
north_key = farsecret-2
[east]
key: 100%% of
  [west]

  east
user_domain_id = a
user_domain_name = b
project_domain_id = c
project_domain_name = d
auth_version = 2
# The former key of west is farsecret-3.
[west] ; farsecret-4
[north]
key = %(north_key)s
  [east] farsecret-5
[common]
application_credential_id = id
application_credential_secret = secret
[former]
key = " quoted "
`

func TestInvitationLacksSwiftAccountsOfOtherZones(t *testing.T) {
	m := newInviter(t)
	for _, text := range []string{
		swiftAccounts, "\ufeff" + strings.ReplaceAll(swiftAccounts, "\n", "\r\n"), strings.ReplaceAll(swiftAccounts, "\n", "\r"),
	} {
		m.write("copy.conf", text)
		want, err := swift.ReadAccounts(m.write("swift.conf", text), 3)
		testkit.Must(t, err)
		delete(want, "west")
		delete(want, "north")
		common := want["common"]
		common.Key = "" // from [DEFAULT]
		want["common"] = common

		v, notes, err := Make(m.request(swiftSites, "node.zone=east"))
		testkit.Must(t, err)
		for _, store := range []string{"east", "all"} {
			sent := v.Files["stores."+store+".config_file/swift.conf"]
			got, err := swift.ReadAccounts(m.write("sent.conf", sent), 3)
			if err != nil || !maps.Equal(got, want) || strings.Contains(sent, "farsecret") {
				t.Errorf("store %s: %v\n%s", store, err, sent)
			}
		}
		said := strings.Join(notes, "\n")
		if !strings.Contains(said, "passwords: [east], [common], [former]") || !strings.Contains(said, "name them: [west], [north]") {
			t.Error(said)
		}
	}
}

func TestDamagedSwiftAccountsDoNotTravel(t *testing.T) {
	m := newInviter(t)
	for text, want := range map[string]string{"[west]\ndbsecret\n": "line 2", "[west]\nkey = dbsecret\n": "lacks the section"} {
		m.write("swift.conf", text)
		_, err := m.try(swiftSites, "node.zone=east")
		wantError(t, err, want)
	}
}
