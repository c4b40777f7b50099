//go:build servers

package commands

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

func TestChecksTestStoresAtOnceAndNameVersions(t *testing.T) {
	store := testenv.VersitygwWithVersions(t)
	at, err := url.Parse(store.URL)
	testkit.Must(t, err)
	var current atomic.Pointer[meeting]
	forward := httputil.NewSingleHostReverseProxy(at)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		current.Load().attend(t, r)
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	client := s3.New(s3.Options{
		BaseEndpoint: &store.URL, Region: "us-east-1", UsePathStyle: true,
		Credentials: credentials.NewStaticCredentialsProvider(store.Access, store.Secret, ""),
	})
	sets := []string{"default_store=one", "audit.store_period=0s"}
	for id, bucket := range map[string]string{"one": "one", "twin": "one", "other": "other"} {
		if id == bucket {
			_, err = client.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &bucket})
			testkit.Must(t, err)
		}
		for _, key := range []string{
			"type=s3", "endpoint=" + server.URL, "bucket=" + bucket, "access_key=" + store.Access,
			"secret_key=" + store.Secret, "part_size=8MiB", "timeout=" + testkit.WaitLimit.String(),
		} {
			sets = append(sets, "stores."+id+"."+key)
		}
	}
	_, err = client.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{
		Bucket: new("other"), VersioningConfiguration: &types.VersioningConfiguration{Status: "Enabled"},
	})
	testkit.Must(t, err)
	s := startTestNode(t, sets...)
	run := func(command string) string {
		t.Helper()
		m := &meeting{pattern: regexp.MustCompile("^PUT /"), all: make(chan struct{})}
		m.missing.Store(2)
		current.Store(m)
		out := s.operator(command, 0, "other: the bucket keeps versions", "NoncurrentVersionExpiration")
		if m.missing.Load() > 0 || strings.Count(out, "keeps versions") != 1 {
			t.Errorf("%s lacks %d requests, and prints\n%s", command, m.missing.Load(), out)
		}
		return out
	}
	out := run("store check other one twin")
	if !regexp.MustCompile(`other .* 0 .*\n.* one .* 0 .*\n.* twin .* 0 `).MatchString(out) {
		t.Errorf("the order or the number of unfinished uploads is wrong:\n%s", out)
	}
	run("doctor")
	run("serve --check --connect")
}
