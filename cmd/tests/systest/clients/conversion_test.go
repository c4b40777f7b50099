package clients

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/pull"
	"glimpse/cmd/tests/systest/nodetest"
	"glimpse/proxy/images/origin/origintest"
)

// convertAll runs glimpse store convert, and waits until the nodes of these clients have the new record of an image.
func convertAll(t *testing.T, n *testenv.Node, id string, clients ...nodetest.API) {
	t.Helper()
	testenv.Run(t, nil, testenv.Binary(t), append([]string{"store", "convert", "main"}, n.Args()...)...)
	for _, a := range clients {
		testkit.WaitUntil(t, "the node has the new record", func() bool {
			code, _ := a.Text("GET", "/v2/images/"+id+"/file", "", "Range", "bytes=0-0", "If-Match", strconv.Quote(fmt.Sprint(a.Show(id)["os_hash_value"])))
			return a.Show(id)["disk_format"] == "raw" && code == 206
		})
	}
}

func TestGuestsAndDownloadsContinueAfterConversion(t *testing.T) {
	t.Parallel()
	central := testenv.Glimpse(t)
	edge := testenv.Glimpse(t, "registry.url="+central.URL(""))
	clients := []nodetest.API{nodetest.On(t, central.API), nodetest.On(t, edge.API)}
	id, file, disk := clients[0].AddQcow2()
	var downloads []pull.Config
	for _, a := range clients {
		s, err := imageapi.Open(t.Context(), imageapi.Login{Endpoint: a.Base})
		testkit.Must(t, err)
		defer s.Close()
		c := pull.Config{Session: s, Nodes: []imageapi.Node{{URL: a.Base}}, StallTimeout: time.Minute, GiveUpTimeout: time.Minute, Progress: func(int64) {}}
		c.Image, err = s.ShowImage(t.Context(), id)
		testkit.Must(t, err)
		downloads = append(downloads, c)
		if c.Manifest, _ = s.FetchManifest(t.Context(), id, *c.Image.Size); c.Manifest != nil {
			downloads = append(downloads, c)
		}
		c.Disk = &imageapi.Disk{ImageID: id, Size: int64(len(disk)), ETag: strconv.Quote(*c.Image.Checksum + "-raw")}
		downloads = append(downloads, c)
	}
	convertAll(t, central, id, clients...)
	for i, c := range downloads {
		var got bytes.Buffer
		want := file
		if c.Disk != nil {
			want = disk
		}
		if _, err := c.DownloadToWriter(t.Context(), &got); err != nil || !bytes.Equal(got.Bytes(), want) {
			t.Errorf("download %d: %d of %d bytes, %v", i+1, got.Len(), len(want), err)
		}
	}
	for _, a := range clients {
		if code, got := a.Text("GET", "/v2/images/"+id+"/file", ""); code != 200 || got != string(disk) {
			t.Errorf("a new download: %d, %d bytes", code, len(got))
		}
	}
	other := downloads[len(downloads)-1]
	other.Disk.ETag = `"other-raw"`
	if _, err := other.DownloadToWriter(t.Context(), io.Discard); !imageapi.IsReplaced(err) {
		t.Errorf("a disk with other data: %v", err)
	}
}

func TestReplicateAgreesAfterConversion(t *testing.T) {
	t.Parallel()
	source := testenv.Glimpse(t)
	from := nodetest.On(t, source.API)
	id, _, _ := from.AddQcow2()
	targets := []nodetest.API{
		nodetest.On(t, testenv.Glimpse(t).API),
		nodetest.On(t, testenv.Glimpse(t, "stores.main.store_as=raw", "api.hashing_algorithm=sha256").API),
		nodetest.On(t, testenv.Glimpse(t, "stores.main.store_as=raw", "api.hash_after_upload=true").API),
	}
	replicate := func(to nodetest.API, status string) {
		t.Helper()
		for _, command := range []string{"copy", "compare"} {
			testenv.Run(t, nil, testenv.Binary(t), "replicate", command, "--from", from.Base, "--to", to.Base)
		}
		if got := to.Show(id)["status"]; got != status {
			t.Errorf("the copy is %v, want %s", got, status)
		}
	}
	for _, to := range targets {
		replicate(to, "active")
	}
	// An interrupted run has left this copy without data.
	late := nodetest.On(t, testenv.Glimpse(t).API)
	late.Text("POST", "/v2/images", `{"id": "`+id+`", "disk_format": "qcow2", "container_format": "bare"}`, "Content-Type", "application/json")
	convertAll(t, source, id, from)
	for _, to := range append(targets, late) {
		replicate(to, "active")
	}
	from.Text("POST", "/v2/images/"+id+"/actions/deactivate", "")
	replicate(late, "deactivated")
	from.Text("POST", "/v2/images/"+id+"/actions/reactivate", "")
	replicate(late, "active")
}

func TestStoreConvertExplainsItself(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t)
	a := nodetest.On(t, n.API)
	id, _, _ := a.AddQcow2()
	volume, name := a.Create("volume", "qcow2"), filepath.Join(t.TempDir(), "file")
	testkit.Must(t, os.WriteFile(name, origintest.MakeQcow2(append([]byte("LUKS\xba\xbe\x00\x02"), make([]byte, 4088)...)), 0o600))
	a.Upload(volume, name)
	convert := func(args []string, want ...string) {
		t.Helper()
		out := testenv.Run(t, nil, testenv.Binary(t), append(append([]string{"store", "convert", "main"}, args...), n.Args()...)...)
		for _, text := range want {
			if !strings.Contains(out, text) {
				t.Errorf("%v: %q is missing in:\n%s", args, text, out)
			}
		}
	}
	convert([]string{"--set", "stores.main.raw_tags=[clone]"}, "0 converted, 0 failed")
	convert([]string{"--dry-run"}, id, volume, "Terraform", "Ansible", "Nova", "quota", "glimpse_store_as=original")
	convert(nil, "Terraform", "1 converted, 0 failed, 1 kept as qcow2")
	testkit.WaitUntil(t, "the image says why", func() bool { return strings.Contains(fmt.Sprint(a.Show(volume)["os_glance_not_converted"]), "luks") })
}
