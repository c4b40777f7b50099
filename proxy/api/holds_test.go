package api

import (
	"context"
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/image"
)

const novaToken = "nova:services:member,service"

func TestHeldImageOutlivesItsDeletion(t *testing.T) {
	n := newNode(t, nil)
	data := backendtest.MakeData(200_000)
	id := n.newActiveImage(memberToken, `, "visibility": "community"`, data)
	path := "/glimpse/v1/images/" + id
	hold := path + "/holds/compute1"
	m, err := n.registry.Get(t.Context(), id)
	testkit.Must(t, err)
	d, err := n.ops.Downloader.Data(t.Context(), m)
	testkit.Must(t, err)
	r := n.request(novaToken, "PUT", hold, "")
	if r.code != 204 || r.header.Get("X-Glimpse-Hold-Seconds") != "1209600" {
		t.Fatalf("%d %v", r.code, r.header)
	}
	if r := n.request(memberToken, "DELETE", "/v2/images/"+id, ""); r.code != 204 {
		t.Fatalf("%d %s", r.code, r.body)
	}
	check := func(token string, want int) {
		t.Helper()
		for _, p := range []string{path + "/blocks?list=0-3", diskPath(id)} {
			if r := n.get(token, p); r.code != want {
				t.Errorf("%s for %s: %d %s", p, token, r.code, r.body)
			}
		}
	}
	scrub := func() {
		t.Helper()
		_, err := n.ops.Deleter.Scrub(t.Context(), 0)
		testkit.Must(t, err)
	}
	n.cache.Drop(d.Object().Key) // the data must come from the store
	scrub()
	check(novaToken, 200)
	check(adminToken, 200)
	check(memberToken, 404)
	if r := n.get(adminToken, "/v2/images/"+id+"/file"); r.code != 404 {
		t.Errorf("a download of a deleted image: %d", r.code)
	}
	other := path + "/holds/compute2" // a guest moves to this host
	for _, host := range []string{hold, other} {
		if r := n.request(novaToken, "PUT", host, ""); r.code != 204 {
			t.Errorf("PUT %s: %d %s", host, r.code, r.body)
		}
	}
	if r := n.request(novaToken, "DELETE", hold, ""); r.code != 204 {
		t.Error(r.code)
	}
	scrub()
	check(novaToken, 200)
	if r := n.request(novaToken, "DELETE", other, ""); r.code != 204 || n.store.Len() != 1 {
		t.Errorf("%d %s, %d objects", r.code, r.body, n.store.Len())
	}
	scrub()
	check(novaToken, 404)
	if n.store.Len() > 0 {
		t.Error("the data is left")
	}
}

// Nova must not take a signed image for an ordinary one when it is deleted.
func TestSignedImageIsNoDiskAfterItsDeletion(t *testing.T) {
	n := newNode(t, nil)
	id := n.newActiveImage(memberToken, `, "img_signature_hash_method": "SHA-256"`, backendtest.MakeData(1000))
	testkit.Must(t, n.registry.HoldImage(t.Context(), id, "a", false))
	if r := n.request(memberToken, "DELETE", "/v2/images/"+id, ""); r.code != 204 {
		t.Fatal(r.code)
	}
	for path, want := range map[string]int{diskPath(id): 404, "/glimpse/v1/images/" + id + "/blocks?list=0": 200} {
		if r := n.get(adminToken, path); r.code != want {
			t.Errorf("%s: %d %s", path, r.code, r.body)
		}
	}
}

// Guests continue to use an image that an operator deactivates.
func TestHostReadsDeactivatedImageThatItHolds(t *testing.T) {
	n := newNode(t, nil)
	id := n.newActiveImage(memberToken, `, "visibility": "community"`, backendtest.MakeData(1000))
	path := "/glimpse/v1/images/" + id
	if r := n.request(adminToken, "POST", "/v2/images/"+id+"/actions/deactivate", ""); r.code != 204 {
		t.Fatal(r.code)
	}
	if r := n.request(novaToken, "PUT", path+"/holds/a", ""); r.code != 404 {
		t.Errorf("a new hold: %d %s", r.code, r.body)
	}
	if r := n.get(novaToken, path+"/blocks?list=0"); r.code != 403 {
		t.Errorf("without a hold: %d %s", r.code, r.body)
	}
	testkit.Must(t, n.registry.HoldImage(t.Context(), id, "a", false))
	for token, want := range map[string]int{novaToken: 200, memberToken: 403, readerToken: 403} {
		if r := n.get(token, path+"/blocks?list=0"); r.code != want {
			t.Errorf("%s: %d %s", token, r.code, r.body)
		}
	}
}

// lostImages are the records of images in a database that does not answer.
type lostImages struct{ registry.Images }

func (lostImages) Get(context.Context, string) (image.Image, error) {
	return image.Image{}, image.Errorf(image.Unavailable, "away")
}

// The record of a deleted image is not among those that the node keeps for an outage of the database.
func TestHostReadsHeldImageDuringOutage(t *testing.T) {
	n := newNode(t, func(c *Config) { c.Images = lostImages{c.Images} })
	id := "00000000-0000-4000-8000-000000000001"
	format, container, size := "raw", "bare", int64(5)
	n.store.Replace("x", []byte("12345"))
	m := image.Image{ID: id, Status: image.Active, Size: &size, Visibility: image.Private, DiskFormat: &format, ContainerFormat: &container, Locations: []image.Location{{URL: "mem://m/x", Metadata: map[string]string{"store": "main"}}}}
	_, err := n.registry.Create(t.Context(), m)
	testkit.Must(t, err)
	testkit.Must(t, n.registry.HoldImage(t.Context(), id, "a", false))
	for _, want := range []int{503, 200} { // the hold gives no access to an image that exists
		if r := n.get(novaToken, "/glimpse/v1/images/"+id+"/blocks?list=0"); r.code != want {
			t.Errorf("%d %s, want %d", r.code, r.body, want)
		}
		if want == 503 {
			_, err = n.registry.Update(t.Context(), id, func(m *image.Image) error { return m.SetStatus(image.Deleted) })
			testkit.Must(t, err)
		}
	}
}

func TestOnlyHostsHoldImages(t *testing.T) {
	n := newNode(t, nil)
	id := n.newActiveImage(memberToken, "", backendtest.MakeData(1000))
	for _, method := range []string{"PUT", "DELETE"} {
		for token, want := range map[string]int{memberToken: 403, otherToken: 403, adminToken: 204, "": 401} {
			if r := n.request(token, method, "/glimpse/v1/images/"+id+"/holds/a", ""); r.code != want {
				t.Errorf("%s by %q: %d %s", method, token, r.code, r.body)
			}
		}
	}
	// The role service alone gives no access to the image of another project.
	if r := n.request(novaToken, "PUT", "/glimpse/v1/images/"+id+"/holds/a", ""); r.code != 404 {
		t.Errorf("a private image: %d %s", r.code, r.body)
	}
	if r := n.request(adminToken, "PUT", "/glimpse/v1/images/"+id+"/holds/"+strings.Repeat("x", 256), ""); r.code != 400 {
		t.Errorf("a long name: %d %s", r.code, r.body)
	}
}

// Otherwise the data of a deleted image could go while guests use it.
func TestUsersEndOnlyTheirHolds(t *testing.T) {
	n := newNode(t, nil)
	const otherService = "cinder:services:member,service"
	id := n.newActiveImage(memberToken, `, "visibility": "community"`, backendtest.MakeData(1000))
	hold := "/glimpse/v1/images/" + id + "/holds/a"
	check := func(what, token, method, path string, want int) {
		t.Helper()
		if r := n.request(token, method, path, ""); r.code != want {
			t.Errorf("%s: %d %s", what, r.code, r.body)
		}
	}
	isHeld := func() bool {
		t.Helper()
		_, err := n.registry.RemoveHolds(t.Context(), id)
		testkit.Must(t, err)
		_, err = n.registry.HeldImage(t.Context(), id)
		return err == nil
	}
	check("hold", novaToken, "PUT", hold, 204)
	check("delete", memberToken, "DELETE", "/v2/images/"+id, 204)
	check("end by another user", otherService, "DELETE", hold, 403)
	// Another user can't take the hold over.
	check("renewal by another user", otherService, "PUT", hold, 204)
	check("end of the own hold", otherService, "DELETE", hold, 204)
	if !isHeld() {
		t.Fatal("another user has ended the hold")
	}
	testkit.Must(t, n.registry.HoldImage(t.Context(), id, "a", true)) // by an earlier version
	check("end by its user", novaToken, "DELETE", hold, 204)
	check("end of a hold without a user", "heat:services:member,service", "DELETE", hold, 403)
	if !isHeld() {
		t.Fatal("a user has ended the hold of an earlier version")
	}
	check("renewal", novaToken, "PUT", hold, 204)
	check("end by an admin", adminToken, "DELETE", hold, 204)
	if isHeld() {
		t.Error("an admin has not ended all holds of the host")
	}
}

// The role service gives no access to a private image, and none after its deletion either.
func TestDeletedImagesStayPrivate(t *testing.T) {
	n := newNode(t, nil)
	id := n.newActiveImage(memberToken, `, "visibility": "private"`, backendtest.MakeData(1000))
	path := "/glimpse/v1/images/" + id
	for _, step := range []struct {
		token, method, path string
		want                int
	}{
		{adminToken, "PUT", path + "/holds/a", 204},
		{novaToken, "GET", path + "/blocks?list=0", 404},
		{memberToken, "DELETE", "/v2/images/" + id, 204},
		{adminToken, "GET", path + "/blocks?list=0", 200},
		{novaToken, "GET", path + "/blocks?list=0", 404},
		{novaToken, "PUT", path + "/holds/b", 404},
		{novaToken, "PUT", path + "/read-order", 404},
		{adminToken, "PUT", path + "/read-order", 204}, // a guest has booted from the deleted image
		{novaToken, "GET", path + "/blocks?list=0", 404},
	} {
		if r := n.request(step.token, step.method, step.path, ""); r.code != step.want {
			t.Errorf("%+v: %d %s", step, r.code, r.body)
		}
	}
}

func TestReadOrderIsShared(t *testing.T) {
	n := newNode(t, nil)
	id := n.newActiveImage(memberToken, "", backendtest.MakeData(10*64<<10))
	path := "/glimpse/v1/images/" + id + "/read-order"
	encode := func(blocks ...uint32) string {
		var b []byte
		for _, i := range blocks {
			b = binary.LittleEndian.AppendUint32(b, i)
		}
		return string(b)
	}
	if r := n.get(memberToken, path); r.code != 404 {
		t.Errorf("none: %d %s", r.code, r.body)
	}
	if r := n.get(memberToken, path+"?optional=true"); r.code != 200 || len(r.body) > 0 {
		t.Errorf("none, for a host: %d %s", r.code, r.body)
	}
	for body, want := range map[string]int{
		encode(9, 0, 9, 3): 204, encode(10): 400, "abc": 400, strings.Repeat(encode(1), 1<<16+1): 400, "": 400,
	} {
		if r := n.request(adminToken, "PUT", path, body); r.code != want {
			t.Errorf("%d bytes: %d %s", len(body), r.code, r.body)
		}
	}
	if r := n.request(memberToken, "PUT", path, encode(1)); r.code != 403 {
		t.Errorf("by a user: %d", r.code)
	}
	if r := n.get(memberToken, path); r.code != 200 || string(r.body) != encode(9, 0, 3) {
		t.Errorf("%d %x", r.code, r.body)
	}
	if r := n.get(otherToken, path); r.code != 404 {
		t.Errorf("another project: %d", r.code)
	}
}

// watchedFiles passes the context of each read to onRead.
type watchedFiles struct {
	imageSource
	onRead func(context.Context)
}

func (w watchedFiles) openFile(ctx context.Context, m image.Image, isForDownload bool) (imageFile, error) {
	file, err := w.imageSource.openFile(ctx, m, isForDownload)
	open := file.Open
	file.Open = func(ctx context.Context, off, n int64) (chunk.Body, error) {
		w.onRead(ctx)
		return open(ctx, off, n)
	}
	return file, err
}

func TestCacheGetsReadOrderOfBootingGuest(t *testing.T) {
	n, orders := newNode(t, nil), make(chan []int64, 10)
	n.server.images = watchedFiles{n.server.images, func(ctx context.Context) {
		if order := chunk.GuestOf(ctx); order != nil {
			orders <- order(ctx)
		}
	}}
	path := "/glimpse/v1/images/" + n.newActiveImage(memberToken, "", backendtest.MakeData(10<<16))
	n.request(adminToken, "PUT", path+"/read-order", string(registry.EncodeReadOrder([]uint32{9, 3})))
	if n.get(memberToken, path+"/blocks?list=1"); len(orders) > 0 {
		t.Fatal("a plain read counts as a boot")
	}
	if n.get(memberToken, path+"/blocks?list=2&boot=true"); len(orders) == 0 {
		t.Fatal("the cache does not learn of the boot")
	}
	if got := <-orders; !slices.Equal(got, []int64{9 << 16, 3 << 16}) {
		t.Errorf("offsets: %v", got)
	}
}

func TestOnlyHolderReadsImageThatBecameHidden(t *testing.T) {
	const otherService, novaWithoutRole = "cinder:services:member,service", "nova:services:member"
	for _, change := range []func(*image.Image){
		func(m *image.Image) { m.Visibility = image.Private },
		func(m *image.Image) { m.Visibility = image.Shared },
		func(m *image.Image) { m.Visibility, m.Status = image.Private, image.Deactivated },
	} {
		n := newNode(t, nil)
		id := n.newActiveImage(memberToken, `, "visibility": "community"`, backendtest.MakeData(1000))
		path := "/glimpse/v1/images/" + id
		expect := func(want int, token, method, path string) response {
			t.Helper()
			r := n.request(token, method, path, "")
			if r.code != want {
				t.Errorf("%s %s by %s: %d %s", method, path, token, r.code, r.body)
			}
			return r
		}
		expect(204, novaToken, "PUT", path+"/holds/a")
		expect(204, otherService, "PUT", path+"/holds/c")
		expect(204, otherService, "DELETE", path+"/holds/c")
		testkit.Must(t, n.registry.HoldImage(t.Context(), id, "of an earlier version", false))
		m, err := n.server.cfg.Images.Update(t.Context(), id, func(m *image.Image) error { change(m); return nil })
		testkit.Must(t, err)

		for _, p := range []string{path + "/blocks?list=0", path + "/read-order?optional=true", diskPath(id)} {
			expect(200, novaToken, "GET", p)
			for _, token := range []string{otherService, novaWithoutRole, otherToken} {
				expect(404, token, "GET", p)
			}
		}
		expect(404, novaToken, "GET", "/v2/images/"+id)
		expect(404, novaToken, "GET", "/v2/images/"+id+"/file")
		expect(404, otherService, "PUT", path+"/holds/c")
		expect(204, novaToken, "PUT", path+"/read-order")
		for _, host := range []string{"a", "b"} { // a renewal, and a guest that moves
			r := expect(204, novaToken, "PUT", path+"/holds/"+host)
			if got := r.header.Get(withdrawnHeader); (got == "true") != (m.Status == image.Deactivated) {
				t.Errorf("%s image: withdrawn is %q", m.Status, got)
			}
		}
		expect(204, novaToken, "DELETE", path+"/holds/a")
		expect(200, novaToken, "GET", path+"/blocks?list=0")
		expect(204, novaToken, "DELETE", path+"/holds/b")
		expect(404, novaToken, "GET", path+"/blocks?list=0")
		expect(404, novaToken, "PUT", path+"/holds/a")
	}
}
