//go:build servers

package usercommands

import (
	"net/url"
	"regexp"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// maxCommands is the most that a reader of docs/new-cloud.md types.
const maxCommands = 30

// newCloudSteps are the blocks of the page, in their order.
var newCloudSteps = []string{
	"newdatabase", "newkeystone", "newconfig", "newinit", "newscript", "newfirst", "newfurther", "newbalancer",
	"newdoctor", "newimage",
}

// The test types the blocks of docs/new-cloud.md on a workstation, and changes only names and addresses.
func TestNewCloudFromOnePage(t *testing.T) {
	testenv.Need(t, "openstack")
	blocks, d := testenv.DocBlocks(t, "console"), testenv.NewEmptyCloud(t)
	database, err := url.Parse(d.Database)
	testkit.Must(t, err)
	names := strings.NewReplacer(
		"db.example.org:3306", database.Host, "db.example.org", d.DatabaseHost.IP,
		"https://keystone.example.org:5000/v3", testenv.AuthURL, "image.example.org", testenv.PublicName,
		"https://s3.example.org", d.S3URL, "ACCESS_KEY", d.S3.Access, "SECRET_KEY", d.S3.Secret)
	login := append(d.Login("admin", "secret", "admin"), "OS_CACERT="+d.Workstation.Home+"/cloud-ca.pem")
	out, commands := map[string]string{}, 0
	var balanced int64
	for _, step := range newCloudSteps {
		if blocks[step] == "" {
			t.Fatalf("the page lacks the block %s", step)
		}
		if step == "newdoctor" { // a reader types more slowly than the nodes meet
			for _, n := range d.Nodes {
				n.Shell(t, `until [ "$(glimpse cluster status | grep -c ' ready')" -ge 3 ]; do sleep 0.2; done`)
			}
		}
		commands += countCommands(blocks[step])
		_, balanced = d.Balancer.Traffic()
		out[step] = d.Workstation.Shell(t, names.Replace(blocks[step]), login...)
		if complaint := complaints.FindString(out[step]); complaint != "" {
			t.Errorf("the block %s prints %q:\n%s", step, complaint, out[step])
		}
	}
	if commands > maxCommands {
		t.Errorf("the page has %d commands", commands)
	}

	if !strings.Contains(out["newdoctor"], "[n1, n2, n3] the store main") ||
		!strings.HasSuffix(out["newdoctor"], "no findings\n") {
		t.Errorf("the doctor prints:\n%s", out["newdoctor"])
	}
	// The node may not have recorded the end of the download yet.
	if !regexp.MustCompile(`n2 .* download .* (complete|running) .* 10.2.0.5 `).MatchString(out["newimage"]) {
		t.Errorf("the reader does not see that n2 has sent the image:\n%s", out["newimage"])
	}

	d.Workstation.Shell(t, "cmp first.raw glimpse_*.deb")
	size := int64(len(d.Workstation.ReadFile("first.raw")))
	testkit.WaitUntil(t, "the nodes have logged the download", func() bool {
		return sentTo(d.Workstation, d.Nodes) >= size
	})
	if sent := sentTo(d.Workstation, d.Nodes[1:2]); sent < size {
		t.Errorf("the node in the rack of the client has sent %d of %d bytes", sent, size)
	}
	// The upload has passed the load balancer.
	if _, now := d.Balancer.Traffic(); now-balanced > size*3/2 {
		t.Errorf("the load balancer has sent %d bytes for an image of %d", now-balanced, size)
	}

	changeNodes(t, d, func(commands string) (string, error) {
		return d.Workstation.TryShell(names.Replace(commands), login...)
	})

	// A reader without a CA gets one whose certificates pass the strict checks of new clients.
	issue := regexp.MustCompile(`(?s)openssl req.*?\|`).FindString(blocks["newbalancer"])
	d.Workstation.Shell(t, "mkdir other; cd other\n"+blocks["newca"]+
		issue+" openssl verify -x509_strict -purpose sslserver -CAfile cloud-ca.pem")
}

var (
	complaints = regexp.MustCompile(`(?i)\b(warning|error|failed)\b.*`)
	// fileText matches a text that is no script.
	fileText  = regexp.MustCompile(`(?s)(mariadb|\.yaml|\.cfg') <<'END'\n.*?\nEND\n`)
	noCommand = regexp.MustCompile(`^(|#.*|END|done|for .*; do|set -.*|name=.*|.*[\\|])$`)
)

// countCommands counts each pipeline and each written file once, also in a loop or a script.
func countCommands(block string) (n int) {
	for line := range strings.Lines(fileText.ReplaceAllString(block, "$1\n")) {
		if !noCommand.MatchString(strings.TrimSpace(line)) {
			n++
		}
	}
	return n
}
