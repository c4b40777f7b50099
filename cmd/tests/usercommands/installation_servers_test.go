//go:build servers

package usercommands

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// diskSize is so large that logins and health checks are a small part of the traffic.
const diskSize = 32 << 20

// production is an installation with a public image. All hosts have its file as /srv/disk.raw.
type production struct {
	*testenv.Installation
	env []string // the login of a member, and the variables that scripts use
}

// Each part has its own tests. This test shows that the parts have their effect together.
func TestInstallationLikeProduction(t *testing.T) {
	testenv.Need(t, "qemu-img", "openstack")
	p := production{Installation: testenv.NewInstallation(t)}
	id := testkit.ID(t)
	p.env = append(p.Login("demo", "demopw", "demo"), "IMAGE="+id, "CURL_CA_BUNDLE="+testenv.CAFile,
		"TOKEN="+p.Keystone.Token(t, "demo", "demopw", "demo"),
		"ADMIN="+p.Keystone.Token(t, "admin", "secret", "admin"))
	p.Outside.WriteFile("/srv/disk.raw", strings.Repeat("\x00", 512)+string(testkit.Bytes(diskSize-512)), 0o644)
	p.shell(t, p.Outside, `as_admin glimpse push /srv/disk.raw --id $IMAGE --visibility public`)

	t.Run("doctor", p.checkDoctor)
	t.Run("downloads", p.checkDownloads)
	t.Run("redirect", p.checkRedirect)
	t.Run("compression", p.checkCompression)
	t.Run("uploads", p.checkUploads)
	t.Run("urls", p.checkURLs)
	t.Run("node-in-front", p.checkNodeInFront)
	t.Run("operator", p.checkOperator)
	p.shell(t, p.Outside, "as_admin glimpse image delete $IMAGE") // the table expects an empty cloud
	cloud{
		name: "commands", endpoint: testenv.PrefixEndpoint, offers: links,
		datacenter: p.Datacenter, host: p.Hypervisors["rack-2"],
	}.run(t, table)
	cloud{
		name: "commands-outside", endpoint: testenv.PublicEndpoint, offers: links,
		datacenter: p.Datacenter, host: p.Outside,
	}.run(t, table[:1])
}

const productionHelpers = helpers + `
as_admin() { OS_USERNAME=admin OS_PASSWORD=secret OS_PROJECT_NAME=admin "$@"; }
# field NAME prints the first text with this name in a JSON document.
field() { grep -o "\"$1\": *\"[^\"]*" | sed -n '1{s/.*"//; s/\\u0026/\&/g; p}'; }
`

func (p production) shell(t *testing.T, on *testenv.Host, script string, env ...string) string {
	t.Helper()
	on.WriteFile("helpers", productionHelpers, 0o644)
	return on.Shell(t, ". helpers\n"+script, slices.Concat(p.env, env)...)
}

var loggedResponse = regexp.MustCompile(`client=(\S+) .* sent=(\d+)`)

// sentTo returns the bytes that these nodes have sent to a client, as their logs say.
func sentTo(client *testenv.Host, nodes []*testenv.Host) (sum int64) {
	for _, n := range nodes {
		for _, m := range loggedResponse.FindAllStringSubmatch(n.Log(), -1) {
			if bytes, _ := strconv.ParseInt(m[2], 10, 64); m[1] == client.IP {
				sum += bytes
			}
		}
	}
	return sum
}

// traffic has the bytes of a script, in percent of diskSize.
type traffic struct{ balancer, received, sent int64 }

func (p production) measure(t *testing.T, on *testenv.Host, script string, env ...string) (traffic, string) {
	t.Helper()
	_, passed := p.Balancer.Traffic()
	received, sent := on.Traffic()
	out := p.shell(t, on, script, env...)
	_, passedNow := p.Balancer.Traffic()
	receivedNow, sentNow := on.Traffic()
	percent := func(bytes int64) int64 { return 100 * bytes / diskSize }
	return traffic{percent(passedNow - passed), percent(receivedNow - received), percent(sentNow - sent)}, out
}

func (p production) checkDoctor(t *testing.T) {
	p.shell(t, p.Nodes()[2], testenv.DocBlocks(t, "console")["doctor"])
	for zone, nodes := range map[string]string{"rack-1": "[n1, n2]", "rack-2": "[n3, n4]"} {
		out := p.shell(t, p.Hypervisors[zone], "glimpse doctor --nova-config "+testenv.NovaConfig)
		if !strings.Contains(out, nodes+" direct downloads to this machine") ||
			strings.Contains(out, "public_endpoint") {
			t.Errorf("in %s: %s", zone, out)
		}
	}
	// The login of the operator's shell must not replace that of Nova.
	p.shell(t, p.Hypervisors["rack-1"], `sed s/glancepw/wrong/ `+testenv.NovaConfig+` >nova.conf
		fails 1 glimpse doctor --nova-config nova.conf | has '[service_user]'`)
}

// novaDownload downloads an image with the code and the configuration of nova-compute, for a user.
const novaDownload = `/usr/bin/python3 - <<'END'
import os, nova.conf, nova.context, nova.image.glance, openstack
nova.conf.CONF([], default_config_files=["` + testenv.NovaConfig + `"], default_config_dirs=[])
login = openstack.connect().session.auth
context = nova.context.RequestContext("user", "project", auth_token=os.environ["TOKEN"], user_auth_plugin=login)
nova.image.glance.API().download(context, os.environ["IMAGE"], dest_path="out")
END
`

const (
	pullDisk   = `glimpse pull $IMAGE out $FLAGS`
	attachDisk = `glimpse attach $IMAGE --folder $(mktemp -dp .) --socket s $FLAGS &
		until_ready test -S s; qemu-img convert -f raw 'nbd+unix:///?socket=s' out`
	// Without variables, the command uses the login of Nova.
	mountDisk = `mkdir -p base; env -i PATH=$PATH glimpse mount base --data $(mktemp -dp .) $FLAGS &
		disk=base/$(printf $IMAGE | sha1sum | head -c40); until_ready test -e $disk; cat $disk >out`
)

func (p production) checkDownloads(t *testing.T) {
	for _, c := range []struct {
		name, from, script, flags string
		zone                      string // that must send the data; "": the load balancer
	}{
		{"nova", "rack-2", novaDownload, "", "rack-2"},
		{"openstack", "rack-1", `openstack image save --file out $IMAGE`, "", "rack-1"},
		{"pull", "rack-1", pullDisk, "", "rack-1"},
		{"pull-in-other-zone", "rack-2", pullDisk, "", "rack-2"},
		{"pull-with-zone", "rack-1", pullDisk, "--zone rack-2", "rack-2"},
		{"pull-without-tls", "rack-2", pullDisk, "--endpoint " + testenv.PlainEndpoint, "rack-2"},
		{"pull-below-path", "rack-2", pullDisk, "--raw --endpoint " + testenv.PrefixEndpoint, "rack-2"},
		{"attach", "rack-2", attachDisk, "", "rack-2"},
		{"mount", "rack-1", mountDisk, "", "rack-1"},
		{"temporary-url", "rack-2", `curl -fsS -H "X-Auth-Token: $ADMIN" ` + testenv.InternalEndpoint +
			`/v2/stores/main/$IMAGE/tempurl | field temp_url | xargs curl -fsS -o out`, "", "rack-2"},
		{"pull-outside", "", pullDisk, "", ""},
		{"attach-outside", "", attachDisk, "", ""},
		{"glanceclient-outside", "", `curl -fsS -A python-glanceclient -H "X-Auth-Token: $TOKEN" -o out ` +
			testenv.PublicEndpoint + `/v2/images/$IMAGE/file`, "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			client := p.Outside
			if c.from != "" {
				client = p.Hypervisors[c.from]
			}
			all, near := sentTo(client, p.Nodes()), sentTo(client, p.Zones[c.zone])
			got, out := p.measure(t, client, "rm -f out s\n"+c.script+"\ncmp out /srv/disk.raw", "FLAGS="+c.flags)
			testkit.WaitUntil(t, "the nodes have logged the download", func() bool {
				return sentTo(client, p.Nodes())-all >= diskSize
			})
			near = 100 * (sentTo(client, p.Zones[c.zone]) - near) / diskSize
			if c.zone == "" && got.balancer < 100 || c.zone != "" && (near <= 90 || got.balancer >= 5) {
				t.Errorf("%d %% came from the zone, and %d %% passed the load balancer:\n%s", near, got.balancer, out)
			}
		})
	}
}

// The address in a redirect has the scheme of the client, and is no permission.
func (p production) checkRedirect(t *testing.T) {
	for endpoint, want := range map[string]string{
		testenv.PlainEndpoint: "http://10.0.0.1[12]:9392/", testenv.PrefixEndpoint: "https://10.0.0.1[12]:9443/",
	} {
		p.shell(t, p.Hypervisors["rack-1"], `ask() { curl -sS -A python-glanceclient -o out "$@"; }
			url=$(ask -H "X-Auth-Token: $TOKEN" -w '%{redirect_url}' `+endpoint+`/v2/images/$IMAGE/file)
			echo $url | grep '^`+want+`'
			ask -H "X-Auth-Token: $TOKEN" $url; cmp out /srv/disk.raw
			ask -w '%{http_code}' $url | is 401`)
	}
}

// A redirected client still gets compressed data.
func (p production) checkCompression(t *testing.T) {
	hypervisor := p.Hypervisors["rack-1"]
	id := testkit.ID(t)
	p.shell(t, hypervisor, `head -c 1M /srv/disk.raw >empty.raw; truncate --reference /srv/disk.raw empty.raw
		glimpse push empty.raw --id `+id)
	defer p.shell(t, hypervisor, "glimpse image delete "+id)
	got, _ := p.measure(t, hypervisor, novaDownload+"cmp out empty.raw", "IMAGE="+id)
	if got.received > 50 || got.balancer >= 2 {
		t.Errorf("%+v", got)
	}
}

func (p production) checkUploads(t *testing.T) {
	defer p.BalanceWith("leastconn")
	for _, c := range []struct {
		name, algorithm string
		client          *testenv.Host
		endpoint        string
		hasParts        bool
	}{
		{"hypervisor", "leastconn", p.Hypervisors["rack-1"], testenv.PublicEndpoint, true},
		{"hypervisor-without-tls", "roundrobin", p.Hypervisors["rack-2"], testenv.PlainEndpoint, true},
		{"outside", "leastconn", p.Outside, testenv.PublicEndpoint, false},
		{"outside-with-fixed-node", "source", p.Outside, testenv.PrefixEndpoint, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			p.BalanceWith(c.algorithm)
			id := testkit.ID(t)
			got, out := p.measure(t, c.client,
				"glimpse push /srv/disk.raw --streams 4 --id "+id+" --endpoint "+c.endpoint)
			isOneUpload := got.sent <= 110 && !strings.Contains(out, "begins again")
			warns := strings.Contains(out, "--streams has no effect")
			if !isOneUpload || warns == c.hasParts || c.client != p.Outside && got.balancer >= 5 {
				t.Fatalf("%+v: %s", got, out)
			}
			testkit.WaitUntil(t, "a node has logged the upload", func() bool {
				path := map[bool]string{true: "/parts/7", false: "/file"}[c.hasParts]
				return slices.ContainsFunc(p.Nodes(), func(n *testenv.Host) bool {
					return strings.Contains(n.Log(), id+path)
				})
			})
			p.shell(t, c.client, "glimpse image delete "+id)
		})
	}
	// The load balancer looks like one node, and still spreads the parts.
	t.Run("parts-go-astray", func(t *testing.T) {
		p.BalanceWith("roundrobin\n  use-server n1 if { path /healthcheck }")
		p.shell(t, p.Outside, `glimpse push /srv/disk.raw --streams 4 --id $IMAGE 2>&1 |
			has 'begins again' 'sha512 is correct'; glimpse image delete $IMAGE`, "IMAGE="+testkit.ID(t))
	})
}

// followURLs checks each kind of absolute URL in the answers of $ENDPOINT.
const followURLs = `
ask() { curl -fsS -H "X-Auth-Token: $ADMIN" -H 'Content-Type: application/json' "$@"; }
own() { local url=$(cat); [[ $url == $ENDPOINT/* ]] || { echo "the URL is $url" >&2; return 1; }; echo "$url"; }
location() { ask -o /dev/null -D - "$@" | tr -d '\r' | sed -n 's/^location: //Ip' | own; }
ask $(ask $ENDPOINT/ | field href | own)images/$IMAGE | has active
location $ENDPOINT/v2 | is $ENDPOINT/v2/
ask -X DELETE $(location $ENDPOINT/v2/images -d {})
ask -X DELETE $(location $ENDPOINT/v2/metadefs/namespaces -d '{"namespace": "urls"}')
for path in glimpse/v1/images/$IMAGE/link v2/stores/main/$IMAGE/tempurl; do
	curl -fsS $(ask $ENDPOINT/$path | field temp_url | own) | cmp - /srv/disk.raw
done
for flags in '' '--raw --short'; do
	curl -fsS $(as_admin glimpse image link $IMAGE $flags -q --endpoint $ENDPOINT | own) | cmp - /srv/disk.raw
done
`

// ironicDownload signs a URL as Ironic does for Swift.
const ironicDownload = `
path=/v1/AUTH_glimpse/glance/$IMAGE until=$(($(date +%s) + 3600))
signature=$(printf 'GET\n%s\n%s' $until $path | openssl dgst -sha256 -hmac ` + testenv.SwiftKey + ` -r | head -c64)
curl -fsS "$ENDPOINT$path?temp_url_sig=$signature&temp_url_expires=$until" | cmp - /srv/disk.raw
`

func (p production) checkURLs(t *testing.T) {
	p.checkUnknownPrefix(t)
	for _, endpoint := range []string{testenv.PublicEndpoint, testenv.PrefixEndpoint, testenv.PlainEndpoint} {
		p.shell(t, p.Outside, followURLs+ironicDownload, "ENDPOINT="+endpoint)
	}
	// The list has relative links to its next pages.
	p.shell(t, p.Outside, `export OS_IMAGE_ENDPOINT_OVERRIDE=`+testenv.PrefixEndpoint+`
		id=$(openstack image create --file /srv/disk.raw --import paged -f value -c id)
		until record $id | has status:active >/dev/null; do sleep 0.2; done
		/usr/bin/python3 -c 'import openstack; print(*(m.id for m in openstack.connect().image.images(limit=1)))' |
		has $id $IMAGE
		echo $id | holds /srv/disk.raw; glimpse image delete $id`)
}

// The load balancer removes the prefix, and does not tell the nodes.
func (p production) checkUnknownPrefix(t *testing.T) {
	defer p.BalanceWith("leastconn")
	p.Balancer.Shell(t, "sed -i /X-Forwarded-Prefix/d /etc/haproxy/haproxy.cfg; systemctl reload haproxy")
	p.shell(t, p.Hypervisors["rack-1"], `
		curl -fsS $(as_admin glimpse image link $IMAGE -q --endpoint $ENDPOINT) | cmp - /srv/disk.raw
		sed "1a endpoint_override = $ENDPOINT" `+testenv.NovaConfig+` >nova.conf
		glimpse doctor --nova-config nova.conf | has api.public_endpoint`, "ENDPOINT="+testenv.PrefixEndpoint)
}

// A site has a node without a database, whose upstream service is the installation.
func (p production) checkNodeInFront(t *testing.T) {
	const endpoint = "https://10.3.0.11:9443"
	node := p.AddHost("front", "10.3.0.11")
	p.InstallCertificate(node)
	node.WriteFile("/etc/glimpse/glimpse.yaml", fmt.Sprintf(`
registry: {url: %q, ca_file: %s}
api: {public_endpoint: %q}
listen: {tls: {address: 10.3.0.11:9443, cert: tls.pem, key: tls-key.pem}}
data_dir: /var/lib/glimpse
cache: {memory: {size: 256MiB}, disk: {size: 0}}
`, testenv.PrefixEndpoint, testenv.CAFile, endpoint), 0o644)
	node.Shell(t, "systemctl start glimpse")
	defer node.Shell(t, "systemctl stop glimpse")
	p.shell(t, p.Outside, followURLs, "ENDPOINT="+endpoint)
	got, _ := p.measure(t, p.Outside, `for i in 1 2 3; do glimpse pull $IMAGE - -q --endpoint `+endpoint+` |
		cmp - /srv/disk.raw; done`)
	if got.balancer > 110 {
		t.Errorf("three downloads have taken %d %% of the image from the installation", got.balancer)
	}
}

// The operator sees the clients behind the load balancer, and the caches of all nodes.
func (p production) checkOperator(t *testing.T) {
	p.shell(t, p.Nodes()[0], `
		glimpse transfers --json --limit 1000 | has `+p.Outside.IP+` `+p.Hypervisors["rack-2"].IP+`
		glimpse cluster status | has rack-1 rack-2; glimpse top --once | has 'went past'; glimpse db check
		curl -fsS -H "X-Auth-Token: $ADMIN" `+testenv.InternalEndpoint+`/v2/cache/nodes/$IMAGE |
			grep -o 'http[^"]*' | xargs -I URL curl -fsS URL/healthcheck | has OK
		glimpse doctor`)
}
