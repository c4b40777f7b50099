//go:build servers

package swift

import (
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

const (
	imageID = "7c0d2a3e-6a52-4b0e-9f0b-0b7a0f6f2a11"
	token   = "c0ffee00c0ffee00c0ffee00c0ffee00"
)

// putAs creates an object in the store's container, as another program would do it.
func putAs(t *testing.T, s *Store, name string, h map[string]string, data []byte) backends.Locator {
	t.Helper()
	p := objectRef{account: s.ownAccount(), container: s.config.Container, object: name}
	if _, err := s.retryRequest(t.Context(), p, request{method: http.MethodPut, container: p.container, object: name, header: h, body: [][]byte{data}}); err != nil {
		t.Fatal(err)
	}
	return s.locatorFor(p, name)
}

func listedKeys(t *testing.T, s *Store) []string {
	t.Helper()
	found := map[string]bool{}
	err := s.List(t.Context(), func(key string, _ backends.Locator) error { found[key] = true; return nil })
	testkit.Must(t, err)
	return slices.Sorted(maps.Keys(found))
}

// The manifest of Glance's large object names all objects that begin with <image>- .
func TestUploadsDoNotTouchLargeObjectsOfGlance(t *testing.T) {
	s := openStoreWithContainer(t, config(v1(testenv.Swift(t))))
	data := backendtest.MakeData(2*part + 9)
	putAs(t, s, imageID+"-00001", nil, data[:part])
	putAs(t, s, imageID+"-00002", nil, data[part:])
	theirs := putAs(t, s, imageID, map[string]string{headerDLO: s.config.Container + "/" + imageID + "-"}, nil)
	before, err := s.Stat(t.Context(), theirs)
	if err != nil || before.Size != int64(len(data)) {
		t.Fatalf("%+v, %v", before, err)
	}
	unchanged := func(when string) {
		t.Helper()
		if now, err := s.Stat(t.Context(), theirs); err != nil || now != before {
			t.Errorf("%s: %+v, %v", when, now, err)
		}
	}
	write := func(key string) (backends.Writer, error) {
		w, err := s.Create(t.Context(), key, -1)
		if err == nil {
			_, err = w.Write(data)
		}
		return w, err
	}
	first, err := write(imageID)
	if !errors.Is(err, backends.ErrExists) {
		t.Errorf("an upload to the same key: %v", err)
	}
	unchanged("a refused upload")
	if err := first.Cancel(); err != nil {
		t.Error(err)
	}
	w, err := write(imageID + "-" + token)
	testkit.Must(t, err)
	unchanged("an upload with a token")
	ours, err := w.Commit(t.Context())
	testkit.Must(t, err)
	unchanged("a completed upload")
	if got, want := listedKeys(t, s), []string{imageID, imageID + "-" + token}; !slices.Equal(got, want) {
		t.Errorf("listed: %v", got)
	}
	if err := s.Delete(t.Context(), theirs); err != nil {
		t.Error(err)
	}
	checkReadable(t, s, ours, data)
	if err := s.Delete(t.Context(), ours); err != nil {
		t.Error(err)
	}
	if left := listNames(t, s, s.config.Container); len(left) > 0 {
		t.Errorf("remaining: %v", left)
	}
}

// Earlier versions wrote names that begin with <image>- .
func TestObjectsOfEarlierVersionsAreManaged(t *testing.T) {
	s := openStoreWithContainer(t, config(v1(testenv.Swift(t))))
	data := backendtest.MakeData(part + 9)
	key := imageID + "-" + token
	u := upload{key, oldUploadMark, newUploadID()}
	putAs(t, s, u.segmentName(1), nil, data[:part])
	putAs(t, s, u.segmentName(2), nil, data[part:])
	at := putAs(t, s, key, map[string]string{headerDLO: s.config.Container + "/" + u.prefix(), metaUpload: u.id}, nil)
	unfinished := upload{imageID, oldUploadMark, newUploadID()}
	putAs(t, s, unfinished.markerName(), nil, nil)
	putAs(t, s, unfinished.segmentName(1), nil, data)

	checkReadable(t, s, at, data)
	if got := listedKeys(t, s); !slices.Equal(got, []string{key}) {
		t.Errorf("listed: %v", got)
	}
	var pending []backends.Locator
	err := s.Pending(t.Context(), func(at backends.Locator, _ time.Time) error { pending = append(pending, at); return nil })
	if err != nil || len(pending) != 1 || !strings.HasSuffix(pending[0].Reveal(), "/"+imageID) {
		t.Fatalf("%d pending, %v", len(pending), err)
	}
	if err := s.Abort(t.Context(), pending[0]); err != nil {
		t.Error(err)
	}
	checkReadable(t, s, at, data)
	if err := s.Delete(t.Context(), at); err != nil {
		t.Error(err)
	}
	if left := listNames(t, s, s.config.Container); len(left) > 0 {
		t.Errorf("remaining: %v", left)
	}
}
