//go:build servers

package usercommands

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// nightlyStory is a script in which a line with the name of a block stands for this block of docs/nightly-builds.md.
const nightlyStory = `
publish() { printf "$1" >raw; qemu-img convert -O qcow2 raw "$2"; sha512sum "$2" >SHA512SUMS; }
# gets REGION NAME FILE downloads as the customer.
gets() { glimpse pull -q --os-cloud customer --os-region-name "$1" "$2" - | cmp - "$3"; }
job() {
nightlyjob
}
regions() {
nightlyregion
}
publish first debian-13.qcow2; cp debian-13.qcow2 first
job | has '"new"'
job | has '"unchanged"'
publish second debian-13.qcow2
job | has '"new"'
gets RegionOne debian-13 debian-13.qcow2

nightlyfind
cp first appliance.qcow2
nightlyshare
qemu-img create -q -f qcow2 appliance.qcow2 1M
glimpse push appliance.qcow2 --name appliance --if-changed --hide-others 2>&1 | has "takes the members" "$customer"
gets RegionOne appliance appliance.qcow2
regions
gets RegionTwo debian-13 debian-13.qcow2
gets RegionTwo appliance appliance.qcow2

nightlyrollback
job | has '"withdrawn"' "$good"
nightlyunshare
regions
for region in RegionOne RegionTwo; do
  gets $region debian-13 first
  fails 3 glimpse pull --os-cloud customer --os-region-name $region appliance out
done

leftover=$(glimpse push first --name debian-13 -p os_hidden=true --tag glimpse-unfinished)
nightlyclean
fails 3 glimpse image show "$leftover"
glimpse image show "$bad" | has deactivated
`

func TestNightlyBuildsFromOnePage(t *testing.T) { runNightlyStory(t, startNode(t), startNode(t)) }

// runNightlyStory types the blocks of the page, and changes only the address of the vendor.
func runNightlyStory(t *testing.T, first, second string) {
	testenv.Need(t, "openstack", "qemu-img")
	dir, k := t.TempDir(), testenv.Keystone(t)
	vendor := httptest.NewServer(http.FileServer(http.Dir(dir)))
	defer vendor.Close()
	k.SetImageEndpointIn(t, "RegionOne", first)
	k.SetImageEndpointIn(t, "RegionTwo", second)
	const login = "{regions: [RegionOne, RegionTwo], auth: {auth_url: %q, username: %s, password: %s, " +
		"project_name: %[2]s, user_domain_id: default, project_domain_id: default}}"
	clouds := fmt.Sprintf("clouds: {prod: %s, customer: %s}",
		fmt.Sprintf(login, k.URL, "admin", "secret"), fmt.Sprintf(login, k.URL, "demo", "demopw"))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "clouds.yaml"), []byte(clouds), 0o600))

	blocks := testenv.DocBlocks(t, "console")
	script := nightlyStory
	for _, name := range []string{
		"nightlyjob", "nightlyfind", "nightlyrollback", "nightlyshare", "nightlyunshare", "nightlyregion", "nightlyclean",
	} {
		if blocks[name] == "" {
			t.Fatalf("the page lacks the block %s", name)
		}
		script = strings.Replace(script, name, strings.ReplaceAll(blocks[name], "https://cloud.example.org", vendor.URL), 1)
	}
	env := []string{
		"PATH=" + filepath.Dir(testenv.Binary(t)) + ":" + os.Getenv("PATH"), "HOME=" + dir, "OS_CLOUD=prod",
		"OS_REGION_NAME=RegionOne", "customer=" + k.ProjectID(t, "demo"),
	}
	const trace = "exec 2>&1; cd; trap 'echo \"failed: $BASH_COMMAND\"' ERR; "
	if _, err := testenv.TryRun(t, env, "bash", "-Ec", trace+helpers+script); err != nil {
		t.Error(err) // with the output
	}
}
