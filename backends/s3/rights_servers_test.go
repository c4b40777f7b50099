//go:build servers

package s3

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// rightsOfGlance are the actions of all requests of Glance's driver.
var rightsOfGlance = []string{"s3:ListBucket", "s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload"}

// openWithRights returns a new bucket twice: for an account with only these rights, and for its owner.
func openWithRights(t *testing.T, rights []string) (limited, owner *Store) {
	t.Helper()
	g, c := testenv.Versitygw(t), startGateway(t)
	owner = openStore(t, c)
	testkit.Must(t, owner.createBucket(t.Context()))
	user := "user-of-" + c.Bucket
	testenv.Run(t, nil, "versitygw", "admin", "--access", g.Access, "--secret", g.Secret, "--endpoint-url", g.URL,
		"create-user", "--access", user, "--secret", "secret", "--role", "user")
	policy, err := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": []any{map[string]any{
		"Effect": "Allow", "Principal": map[string]any{"AWS": []string{user}}, "Action": rights,
		"Resource": []string{"arn:aws:s3:::" + c.Bucket, "arn:aws:s3:::" + c.Bucket + "/*"},
	}}})
	testkit.Must(t, err)
	_, err = owner.client().PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: &c.Bucket, Policy: aws.String(string(policy))})
	testkit.Must(t, err)
	c.AccessKey, c.SecretKey = secret.Text(user), "secret"
	return openStore(t, c), owner
}

// useStore cancels an upload. Then it writes, reads, lists and deletes an object.
func useStore(t *testing.T, s *Store, data []byte) error {
	var at backends.Locator
	for _, commit := range []bool{false, true} {
		w, err := s.Create(t.Context(), "key", int64(len(data)))
		testkit.Must(t, err)
		if _, err = w.Write(data); err == nil && commit {
			at, err = w.Commit(t.Context())
		}
		if err := errors.Join(err, w.Cancel()); err != nil {
			return err
		}
	}
	_, err := read(t.Context(), s, at, "", 0, -1)
	return errors.Join(err, s.List(t.Context(), func(string, backends.Locator) error { return nil }), s.Delete(t.Context(), at))
}

func TestRightsOfGlanceAreEnough(t *testing.T) {
	s, owner := openWithRights(t, rightsOfGlance)
	for _, size := range []int{0, MinPart + 1} {
		testkit.Must(t, useStore(t, s, backendtest.MakeData(size)))
	}
	testkit.Must(t, owner.Pending(t.Context(), func(backends.Locator, time.Time) error { return errors.New("an upload remains") }))
	if _, err := owner.Stat(t.Context(), owner.locator("key")); !errors.Is(err, backends.ErrNotFound) {
		t.Errorf("after the deletion: %v", err)
	}
}

func TestErrorsNameTheMissingRight(t *testing.T) {
	for i, right := range rightsOfGlance {
		s, _ := openWithRights(t, slices.Delete(slices.Clone(rightsOfGlance), i, i+1))
		if err := useStore(t, s, []byte("data")); err == nil || !strings.Contains(err.Error(), right) {
			t.Errorf("without %s: %v", right, err)
		}
	}
}

func TestRefusedListsOfUploadsAreUnsupported(t *testing.T) {
	glance, _ := openWithRights(t, rightsOfGlance)
	noParts, _ := openWithRights(t, append([]string{"s3:ListBucketMultipartUploads"}, rightsOfGlance...))
	w, err := noParts.Create(t.Context(), "key", 1)
	testkit.Must(t, err)
	_, err = w.Write(nil)
	testkit.Must(t, err)
	simple, _ := startFaultyServer(t, answerStatus(http.StatusNotImplemented, "NotImplemented"))
	for want, s := range map[string]*Store{"s3:ListBucketMultipartUploads": glance, "s3:ListMultipartUploadParts": noParts, "can't list": simple} {
		err := s.Pending(t.Context(), func(backends.Locator, time.Time) error { return nil })
		if !errors.Is(err, errors.ErrUnsupported) || errors.Is(err, backends.ErrUnavailable) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	if err := glance.Abort(t.Context(), glance.locator("key")); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("abort without a list: %v", err)
	}
	testkit.Must(t, noParts.Abort(t.Context(), w.Locator()))

	testkit.Must(t, glance.SetKeys(secret.Text(glance.keys.Load().access), "wrong"))
	if err := glance.Abort(t.Context(), glance.locator("key")); err == nil || errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("abort with a wrong key: %v", err)
	}
}
