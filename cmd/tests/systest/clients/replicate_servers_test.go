//go:build servers

package clients

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/replicate"
	"glimpse/cmd/glimpse/client/swap"
	"glimpse/cmd/tests/systest/nodetest"
)

// replication is a test of the copies between two services.
type replication struct {
	t        *testing.T
	from, to nodetest.API
	nodetest.CommandRunner
}

// replicate runs glimpse replicate.
func (r replication) replicate(want int, args ...string) (out, said string) {
	r.t.Helper()
	code, out, said := r.Run(append([]string{"replicate", args[0], "--from", r.from.Base, "--to", r.to.Base}, args[1:]...)...)
	if code != want {
		r.t.Errorf("%v ended with %d, want %d: %s%s", args, code, want, out, said)
	}
	return out, said
}

// checkCopy compares the records and the data of an image and its copy.
func (r replication) checkCopy(id, file string) {
	r.t.Helper()
	source, copied := r.from.Show(id), r.to.Show(id)
	for _, name := range []string{"created_at", "updated_at", "stores", "direct_url"} {
		delete(source, name)
		delete(copied, name)
	}
	for _, m := range []map[string]any{source, copied} { // Glance returns tags in any order
		m["tags"] = listUserTags(m)
	}
	if !reflect.DeepEqual(source, copied) {
		r.t.Errorf("the copy differs: %v\nsource: %v", copied, source)
	}
	r.to.CheckDownload(id, file)
}

// listUserTags returns the sorted tags of an image without the mark of a copy.
func listUserTags(m imageapi.Record) []string {
	return slices.DeleteFunc(append([]string{}, slices.Sorted(slices.Values(swap.Tags(m)))...), func(tag string) bool {
		return strings.HasPrefix(tag, "glimpse_copy_")
	})
}

func TestReplicateBetweenGlanceAndGlimpse(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "glance-api", "mariadbd")
	dsn, folder := testenv.MariaDB(t), t.TempDir()
	testenv.Run(t, nil, testenv.Binary(t), "db", "sync", "--set", "registry.url="+dsn)
	// The callers have no roles, but may publish images.
	rules := filepath.Join(t.TempDir(), "policy.yaml")
	testkit.Must(t, os.WriteFile(rules, []byte(`"publicize_image": ""`), 0o600))
	glance, glimpse := nodetest.On(t, testenv.Glance(t, dsn, folder, "[oslo_policy]", "policy_file = "+rules).Addr), nodetest.On(t, testenv.Glimpse(t).API)
	small, large := filepath.Join(t.TempDir(), "small"), filepath.Join(t.TempDir(), "large")
	nodetest.WriteRandom(t, small, 100_777)
	nodetest.WriteRandom(t, large, 5<<20+777)
	for name, r := range map[string]replication{
		"from Glance to Glimpse": {from: glance, to: glimpse},
		"from Glimpse to Glance": {from: glimpse, to: glance},
	} {
		t.Run(name, func(t *testing.T) {
			r.t, r.from.T, r.to.T, r.CommandRunner.T = t, t, t, t
			r.copyAllKinds(small)
			r.continueCopy(large)
			r.keepInStep()
		})
	}
	t.Run("wrong data", func(t *testing.T) {
		r := replication{t: t, from: glance, to: glimpse, CommandRunner: nodetest.CommandRunner{T: t}}
		damaged := glance.CreateFrom(large, `"name": "wrong: damaged"`)
		good := glance.CreateFrom(small, `"name": "wrong: not at all"`)
		f, err := os.OpenFile(filepath.Join(folder, damaged), os.O_RDWR, 0)
		testkit.Must(t, err)
		_, err = f.WriteAt([]byte("rot"), 3<<20)
		testkit.Must(t, err)
		testkit.Must(t, f.Close())
		other := glance.CreateFrom(small, `"name": "wrong: other data"`)
		glimpse.CreateFrom(large, `"name": "mine", "id": "`+other+`"`)

		_, said := r.replicate(1, "copy", "wrong: *")
		if !strings.Contains(said, "does not match the sha512") || !strings.Contains(said, "has other data") {
			t.Errorf("%s", said)
		}
		r.checkCopy(good, small)
		testkit.WaitUntil(t, "the service has ended the upload", func() bool { return glimpse.Show(damaged)["status"] == "queued" })
		if m := glimpse.Show(damaged); m["visibility"] != "private" {
			t.Errorf("%v", m)
		}
		if m := glimpse.Show(other); m["name"] != "mine" {
			t.Errorf("%v", m)
		}
	})
}

// copyAllKinds copies images with different attributes, and then their changes.
func (r replication) copyAllKinds(file string) {
	t, isJSON := r.t, []string{"Content-Type", "application/json"}
	empty := filepath.Join(t.TempDir(), "empty")
	nodetest.WriteRandom(t, empty, 0)
	kernel := r.from.CreateFrom(file, `"name": "z-kernel"`)
	shared, blocked := r.from.CreateFrom(file, `"name": "shared", "owner": "p1"`), r.from.CreateFrom(file, `"name": "blocked"`)
	files := map[string]string{
		kernel: file, shared: file, blocked: file,
		r.from.CreateFrom(file, `"name": "machine", "kernel_id": "`+kernel+`", "owner": "p1", "tags": ["b", "a"], "min_ram": 512`):                 file,
		r.from.CreateFrom(file, `"name": "public", "visibility": "public", "protected": true, "owner_specified.openstack.md5": "x", "a/b~c": "ü"`): file,
		r.from.CreateFrom(empty, `"name": "empty", "os_hidden": true, "visibility": "community"`):                                                  empty,
	}
	r.from.Expect(200, "POST", "/v2/images/"+shared+"/members", `{"member": "p2"}`, isJSON...)
	r.from.Expect(200, "PUT", "/v2/images/"+shared+"/members/p2", `{"status": "accepted"}`, isJSON...)
	r.from.Expect(204, "POST", "/v2/images/"+blocked+"/actions/deactivate", "")
	queued := r.from.CreateFrom("", `"name": "no data"`)

	// The kernel is selected with its image, and copied first.
	if out, _ := r.replicate(7, "compare", "mach*", "--tag", "a", "--tag", "b", "--owner", "p1"); strings.Count(out, "missing") != 2 {
		t.Errorf("%s", out)
	}
	r.replicate(3, "compare", "machine", "--tag", "c")
	r.replicate(0, "copy", "--dry-run")
	if _, said := r.replicate(2, "copy", "z-kernel", "--store", "none"); !strings.Contains(said, "it has ") {
		t.Errorf("%s", said)
	}
	r.to.Expect(404, "GET", "/v2/images/"+kernel, "")
	if out, _ := r.replicate(0, "copy", "mach*", "--parallel", "1"); !strings.HasPrefix(out, kernel) {
		t.Errorf("the kernel is not the first image: %s", out)
	}
	t.Log(r.replicate(0, "copy"))
	for id, file := range files {
		r.checkCopy(id, file)
	}
	if members := r.to.Expect(200, "GET", "/v2/images/"+shared+"/members", ""); !strings.Contains(members, `"p2"`) || !strings.Contains(members, `"accepted"`) {
		t.Errorf("%s", members)
	}
	r.to.Expect(404, "GET", "/v2/images/"+queued, "")

	// Only the differences are copied, and other attributes of the copy stay.
	patch := []string{"Content-Type", "application/openstack-images-v2.1-json-patch"}
	renamed := "renamed-" + shared // the other direction has such an image too, and its copy may be newer
	r.from.Expect(200, "PATCH", "/v2/images/"+shared, fmt.Sprintf(
		`[{"op": "replace", "path": "/name", "value": %q}, {"op": "replace", "path": "/tags", "value": [%[1]q]}]`, renamed,
	), patch...)
	r.to.Expect(200, "PATCH", "/v2/images/"+shared, `[{"op": "add", "path": "/local", "value": "x"}, {"op": "replace", "path": "/tags", "value": ["old"]}]`, patch...)
	if out, _ := r.replicate(7, "compare"); !strings.Contains(out, "name, tags") || strings.Count(out, "\n") != 5 {
		t.Errorf("%s", out)
	}
	r.replicate(0, "copy")
	if m := r.to.Show(shared); m["name"] != renamed || m["local"] != "x" ||
		fmt.Sprint(listUserTags(m)) != "[old "+renamed+"]" {
		t.Errorf("%v", m)
	}

	// The id of a deleted image can't be used again.
	r.to.Expect(204, "DELETE", "/v2/images/"+shared, "")
	if _, said := r.replicate(1, "copy"); !strings.Contains(said, "--new-ids") {
		t.Errorf("%s", said)
	}
	out, _ := r.replicate(0, "copy", "--new-ids")
	_, id, _ := strings.Cut(strings.TrimSpace(out), ", as ")
	if m := r.to.Show(id); m["name"] != renamed {
		t.Errorf("%v", m)
	}
	r.replicate(0, "compare")
}

// continueCopy interrupts a copy after 4.5 MiB. The next copy continues with the same image.
func (r replication) continueCopy(file string) {
	id := r.from.CreateFrom(file, `"name": "interrupted", "visibility": "public"`)
	ctx, cancel := context.WithCancel(r.t.Context())
	defer cancel()
	source, err := url.Parse(r.from.Base)
	testkit.Must(r.t, err)
	halting := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(p *httputil.ProxyRequest) { p.SetURL(source) },
		ModifyResponse: func(resp *http.Response) error {
			if strings.HasSuffix(resp.Request.URL.Path, "/file") {
				resp.Body = haltingBody{io.LimitReader(resp.Body, 9<<19), resp, cancel}
			}
			return nil
		},
	})
	defer halting.Close()
	if err := r.copyImage(ctx, halting.URL, id); err == nil {
		r.t.Error("the copy was not interrupted")
	}
	testkit.WaitUntil(r.t, "the service has ended the upload", func() bool { return r.to.Show(id)["status"] == "queued" })
	if m := r.to.Show(id); m["visibility"] != "private" {
		r.t.Errorf("after the interruption: %v", m)
	}
	testkit.Must(r.t, r.copyImage(r.t.Context(), r.from.Base, id))
	r.checkCopy(id, file)
}

// haltingBody sends the first part of a body. Then it calls interrupt and waits for the end of the
// request.
type haltingBody struct {
	io.Reader
	resp      *http.Response
	interrupt func()
}

func (b haltingBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if err != nil {
		b.interrupt()
		<-b.resp.Request.Context().Done()
	}
	return n, err
}

func (b haltingBody) Close() error { return nil }

// copyImage copies an image within the test process.
func (r replication) copyImage(ctx context.Context, source, id string) (err error) {
	c := replicate.Config{Selection: replicate.Selection{Images: []string{id}}, Parallel: 1, StallTimeout: time.Minute, Progress: func(int64) {}}
	c.From, err = imageapi.Open(ctx, imageapi.Login{Endpoint: source})
	testkit.Must(r.t, err)
	defer c.From.Close()
	c.To, err = imageapi.Open(ctx, imageapi.Login{Endpoint: r.to.Base})
	testkit.Must(r.t, err)
	defer c.To.Close()
	replicator := replicate.New(c)
	list, _, err := replicator.Compare(ctx)
	testkit.Must(r.t, err)
	var failed error
	err = replicator.Copy(ctx, list, func(_ replicate.Comparison, _ string, err error) { failed = err })
	return errors.Join(err, failed)
}
