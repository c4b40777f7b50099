package commands

import (
	"net/http"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestPropertiesOfEachCloudStayThere(t *testing.T) {
	const rules = "[^billing_]\ncreate = admin\nread = @\nupdate = admin\ndelete = admin\n" +
		"[.*]\ncreate = @\nread = @\nupdate = @\ndelete = @\n"
	p := startRegionPair(t, "to:auth.property_protection_file="+testkit.TempFile(t, []byte(rules)))
	id := p.from.add("ann", `"billing_code": "7", "img_signature_certificate_uuid": "here"`)
	if said := p.run("ann", "copy", 1, "--local-property"); strings.Contains(said, "--to-project") {
		t.Error(said)
	}
	p.night("ann", "copy", "--local-property billing_code")
	p.to.expect(id, `"billing_code": null, "img_signature_certificate_uuid": "here"`)
	const own = `"billing_code": "8", "img_signature_certificate_uuid": "there"`
	p.to.set(id, own)
	p.night("ann", "sync", "--local-property *") // matches only properties
	p.night("ann", "sync", "--local-property billing_code")
	p.to.expect(id, own+`, "visibility": "shared"`)
}

func TestCopyIntoCloudThatAllowsOnlyImports(t *testing.T) {
	p := startRegionPair(t, "to:auth.policy_file="+testkit.TempFile(t, []byte(`upload_image: "role:admin"`)))
	small, large := p.from.add("ann", `"name": "a"`), string(testkit.Bytes(5<<20))
	id := p.from.addData("ann", `"name": "b"`, large)
	p.night("ann", "copy", "")
	if p.to.must("ann", "GET", "/"+id+"/file", "") != large || p.to.must("ann", "GET", "/"+small+"/file", "") != "data" {
		t.Error("a copy has other data")
	}
	staged := p.from.add("ann", `"name": "c"`)
	p.to.refuse("/import", http.StatusBadRequest)
	p.run("ann", "copy", 1)
	p.to.expect(staged, `"status": "uploading"`)
	p.to.setIntercept(nil)
	testkit.WaitUntil(t, "a later run completes the import", func() bool {
		code, _, _ := runCommand("replicate", "copy", "-q", "--from", "from-ann", "--to", "to-ann")
		return code == 0
	})
	p.run("ann", "compare", 0)
}

func TestSnapshotOfVolumesFailsWithoutFlag(t *testing.T) {
	p := startRegionPair(t)
	id := p.from.addData("ann", `"block_device_mapping": "[{\"source_type\": \"snapshot\"}]"`, "")
	p.run("ann", "copy", 1, "--allow-volume-snapshots")
	if p.to.show(id) != nil {
		t.Error("the target has an image that can't boot")
	}
	p.night("ann", "copy", "--allow-volume-snapshots")
	p.run("ann", "compare", 7, "data in Cinder")
	p.from.set(id, `"os_hidden": true`)
	p.run("ann", "sync", 1)
	p.to.expect(id, `"os_hidden": true`)
}

func TestCopyOfForbiddenDataFailsWithoutImport(t *testing.T) {
	p := startRegionPair(t)
	id := p.from.add("ann", `"name": "a"`)
	p.from.must("ann", "POST", "/"+id+"/actions/deactivate", "")
	p.run("ann", "copy", 1, "403")
	if list := strings.Join(p.to.takeRequests(), "\n"); strings.Contains(list, "import") {
		t.Error(list)
	}
}

func TestReplicateIsNoUseOfTheOriginal(t *testing.T) {
	from, to := startTestNode(t), startTestNode(t)
	id := from.push("", 1000)
	from.check([]string{"replicate", "copy", "-q", "--from", from.url, "--to", to.url}, 0)
	testkit.WaitUntil(t, "the node has noted the download", func() bool {
		return strings.Contains(from.operator("transfers --json --kind download --outcome complete", 0), id)
	})
	from.operator("usage --json", 0, `"last_download": null`)
}
