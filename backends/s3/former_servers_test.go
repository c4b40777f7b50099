//go:build servers

package s3

import (
	"errors"
	"strings"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	"github.com/aws/aws-sdk-go-v2/service/s3"
)

func TestFormerBucketOpensOnceItIsNamed(t *testing.T) {
	server := testenv.NewVersitygw(t)
	c := config(server.URL, server.Access, server.Secret)
	c.LocationCredentials = false
	at := backendtest.PutObject(t, openStore(t, c), testkit.ID(t), backendtest.MakeData(9), 9)
	former, key := c.Bucket, testkit.ID(t)
	first := openStore(t, c)
	unfinished := &s3.CreateMultipartUploadInput{Bucket: &former, Key: &key}
	_, err := first.client().CreateMultipartUpload(t.Context(), unfinished)
	testkit.Must(t, err)
	c.Bucket = "next"
	s := openStore(t, c)
	_, err = s.Stat(t.Context(), at)
	if missing, _ := s.NamePlace(t.Context(), at); missing != former || !errors.Is(err, backends.ErrUnnamedPlace) {
		t.Fatal(missing, err)
	}
	withLogin := strings.Replace(first.locator(key).Reveal(), "://", "://"+server.Access+":"+server.Secret+"@", 1)
	if err := s.Abort(t.Context(), backends.NewLocator(withLogin).AsOwn()); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("an upload in an unnamed bucket: %v", err)
	}
	c.FormerBuckets = []string{former}
	s = openStore(t, c)
	for _, other := range []backends.Locator{at.AsBorrowed(), backends.NewLocator(at.Reveal())} {
		if _, err := s.Stat(t.Context(), other); err == nil || !c.Owns()(other) {
			t.Error("the object is open to another image")
		}
	}
	testkit.Must(t, s.Abort(t.Context(), first.locator(key)))
	testkit.Must(t, first.Pending(t.Context(), func(backends.Locator, time.Time) error {
		return errors.New("the unfinished upload is left")
	}))
	testkit.Must(t, s.Delete(t.Context(), at))
	if _, err := s.Stat(t.Context(), at); !errors.Is(err, backends.ErrNotFound) {
		t.Error(err)
	}
}
