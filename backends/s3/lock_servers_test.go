//go:build servers

package s3

import (
	"bytes"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// createLockedBucket creates the bucket of the store. Each new object gets a retention.
func createLockedBucket(t *testing.T, s *Store) {
	t.Helper()
	bucket := &s.config.Bucket
	in := &s3.CreateBucketInput{Bucket: bucket, ObjectLockEnabledForBucket: new(true)}
	_, err := s.client().CreateBucket(t.Context(), in)
	testkit.Must(t, err)
	retention := &types.DefaultRetention{Mode: types.ObjectLockRetentionModeGovernance, Days: new(int32(1))}
	_, err = s.client().PutObjectLockConfiguration(t.Context(), &s3.PutObjectLockConfigurationInput{
		Bucket: bucket, ObjectLockConfiguration: &types.ObjectLockConfiguration{
			ObjectLockEnabled: types.ObjectLockEnabledEnabled, Rule: &types.ObjectLockRule{DefaultRetention: retention},
		},
	})
	testkit.Must(t, err)
}

func TestBucketWithObjectLockNeedsNoSetting(t *testing.T) {
	cert, key := testenv.Certificate(t)
	g := testenv.VersitygwTLS(t, cert, key)
	at, err := url.Parse(g.URL)
	testkit.Must(t, err)
	for _, amazon := range []bool{false, true} {
		c := config(g.URL, g.Access, g.Secret)
		c.CAFile, c.URLFormat, c.Timeout = cert, Path, testkit.WaitLimit
		s, err := newStore(c, at, amazon)
		testkit.Must(t, err)
		defer s.Close()
		createLockedBucket(t, s)
		for i, size := range []int{2*MinPart + 1, MinPart + 1, 0} {
			data := backendtest.MakeData(size)
			at := backendtest.PutObject(t, s, fmt.Sprint(i), data, -1)
			if got, err := read(t.Context(), s, at, "", 0, -1); err != nil || !bytes.Equal(got, data) {
				t.Errorf("read %d of %d bytes, %v", len(got), size, err)
			}
			testkit.Must(t, s.Delete(t.Context(), at))
		}
		testkit.Must(t, s.runTestStep(t.Context(), backends.WriteTest, s.ownObject("twin")))
		if text := s.DescribeVersions(t.Context()); !strings.Contains(text, "NoncurrentVersionExpiration") {
			t.Errorf("the warning is %q", text)
		}
	}
}
