//go:build servers

package swift

import (
	"bytes"
	"crypto/md5"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"uuid"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// checkReadable checks that the object contains data, with a full read and with ranges
// across segments.
func checkReadable(t *testing.T, s *Store, at backends.Locator, data []byte) {
	t.Helper()
	info, err := s.Stat(t.Context(), at)
	if err != nil || info.Size != int64(len(data)) || info.Validator == "" {
		t.Fatalf("%+v, %v", info, err)
	}
	whole, err := readAll(t, s, at, info.Validator, 0, -1)
	if err != nil || !bytes.Equal(whole, data) {
		t.Fatalf("%d bytes, %v", len(whole), err)
	}
	from, n := int64(len(data)/4), int64(len(data)/2)
	some, err := readAll(t, s, at, info.Validator, from, n)
	if err != nil || !bytes.Equal(some, data[from:from+n]) {
		t.Fatalf("a range: %d bytes, %v", len(some), err)
	}
}

// Glance and Glimpse can read and delete each other's images, with and without segments.
func TestGlanceAndGlimpseReadEachOthersImages(t *testing.T) {
	srv := testenv.Swift(t)
	c := config(v1(srv))
	c.PartSize = 512 << 10 // Swift sends one segment per second after the first ten
	s := openStoreWithContainer(t, c)
	account := strings.Join([]string{srv.AuthURL, srv.User, srv.Key, s.config.Container}, ",")
	all := []struct {
		name string
		data []byte
		id   string // id of the image that Glance writes
	}{{"small", backendtest.MakeData(1000), uuid.New().String()}, {"cut", backendtest.MakeData(2_500_000), uuid.New().String()}}
	var asked [][]string
	for _, c := range all {
		path := filepath.Join(t.TempDir(), "image")
		testkit.Must(t, os.WriteFile(path, c.data, 0o600))
		at := backendtest.PutObject(t, s, uuid.New().String(), c.data, int64(len(c.data)))
		asked = append(asked, []string{"get", at.Reveal()}, []string{"delete", at.Reveal()}, []string{"add", c.id, path})
	}
	got := parseWithGlance(t, account, asked...)
	for i, c := range all {
		sum := md5.Sum(c.data)
		if got := got[3*i]; got[0] != strconv.Itoa(len(c.data)) || got[1] != hex.EncodeToString(sum[:]) {
			t.Errorf("%s: Glance reads %v", c.name, got)
		}
		theirs := backends.NewLocator(got[3*i+2][0]).AsOwn()
		if want := s.locatorFor(objectRef{container: s.config.Container}, c.id); theirs.Reveal() != want.Reveal() {
			t.Errorf("%s: Glance writes another location", c.name)
		}
		checkReadable(t, s, theirs, c.data)
		if err := s.Delete(t.Context(), theirs); err != nil {
			t.Error(c.name, err)
		}
	}
	if left := listNames(t, s, s.config.Container); len(left) != 0 {
		t.Errorf("left: %v", left)
	}
}

// The Swift client can read the objects of the store. The store can read and delete both
// kinds of large objects of the client.
func TestSwiftClientAndGlimpseReadEachOthersObjects(t *testing.T) {
	testenv.Need(t, "swift")
	srv := testenv.Swift(t)
	s := openStoreWithContainer(t, config(v1(srv)))
	client := func(args ...string) {
		t.Helper()
		testenv.Run(t, srv.Env(), "swift", args...)
	}
	data := backendtest.MakeData(500_000)
	at := backendtest.PutObject(t, s, "ours", data, -1)
	path := filepath.Join(t.TempDir(), "image")
	client("download", s.config.Container, "ours", "-o", path)
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, data) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	if err := s.Delete(t.Context(), at); err != nil {
		t.Error(err)
	}
	for kind, args := range map[string][]string{"DLO": {"--use-slo"}, "SLO": nil} {
		client(append([]string{"upload", s.config.Container, path, "--object-name", "theirs" + kind, "-S", "200000"}, args...)...)
		at := s.locatorFor(objectRef{container: s.config.Container}, "theirs"+kind)
		checkReadable(t, s, at, data)
		if err := s.Delete(t.Context(), at); err != nil {
			t.Errorf("%s: %v", kind, err)
		}
	}
	for _, c := range []string{s.config.Container, s.config.Container + "_segments"} {
		if left := listNames(t, s, c); len(left) != 0 {
			t.Errorf("left in %s: %v", c, left)
		}
	}
}

// If segments are missing or changed, a read must fail.
func TestDamagedLargeObjectsAreDetected(t *testing.T) {
	srv := testenv.Swift(t)
	s := openStoreWithContainer(t, config(v1(srv)))
	data := backendtest.MakeData(3 * part)
	for _, damage := range []string{"lost", "changed"} {
		t.Run(damage, func(t *testing.T) {
			at := backendtest.PutObject(t, s, damage, data, -1)
			info, err := s.Stat(t.Context(), at)
			testkit.Must(t, err)
			p, _ := s.ownObject(t.Context(), damage)
			for _, name := range listNames(t, s, s.config.Container) {
				if !strings.HasPrefix(name, damage+"/") || !strings.HasSuffix(name, "-00002") {
					continue
				}
				if damage == "lost" {
					err = s.removeObject(t.Context(), p, name)
				} else {
					_, err = s.requestHeader(t.Context(), p, request{method: "PUT", container: p.container, object: name, body: [][]byte{make([]byte, part)}})
				}
				testkit.Must(t, err)
			}
			for _, v := range []string{info.Validator, ""} {
				got, err := readAll(t, s, at, v, 0, int64(len(data)))
				if damage == "changed" && v == "" {
					continue // the server does not show this change
				}
				if err == nil {
					t.Errorf("validator %q: received %d bytes", v, len(got))
				}
			}
		})
	}
}

// The store reads the images of other tenants by their storage URL, but only on its own
// server and in Glance's containers.
func TestLocationsOfOtherTenants(t *testing.T) {
	srv := testenv.Swift(t)
	writer := openStoreWithContainer(t, config(v1(srv)))
	base := writer.config.Container
	writer.config.Container = base + "_id"
	data := backendtest.MakeData(part + 1)
	backendtest.PutObject(t, writer, "id", data, -1)
	g, err := writer.ownAccount().getSession(t.Context())
	testkit.Must(t, err)
	c := config(v1(srv))
	c.Container, c.MultiTenant = base, true
	s := openStore(t, c)
	defer s.Close()
	at := "swift+" + g.storage + "/" + base + "_id/id"
	checkReadable(t, s, backends.NewLocator(at).AsOwn(), data)
	for _, bad := range []string{
		"swift+" + g.storage + "/" + base + "_other/id",
		strings.Replace(at, "swift+http:", "swift+https:", 1),
		strings.Replace(at, "127.0.0.1", "localhost", 1),
	} {
		if _, err := s.Stat(t.Context(), backends.NewLocator(bad).AsOwn()); err == nil || errors.Is(err, backends.ErrNotFound) || errors.Is(err, backends.ErrUnavailable) {
			t.Errorf("%s: %v", bad, err)
		}
	}
	if _, err := writer.Stat(t.Context(), backends.NewLocator(at).AsOwn()); err == nil {
		t.Error("a single-tenant store can read the object")
	}
	if _, err := s.Stat(t.Context(), backends.NewLocator(at)); !errors.Is(err, errNoCredentials) {
		t.Errorf("the store's credentials open a location that a user wrote: %v", err)
	}
}
