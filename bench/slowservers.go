package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	signer "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/ncw/swift/v2"
	"golang.org/x/sync/errgroup"

	"glimpse/bench/testenv"
)

// slowStore is a real server behind a slowProxy.
type slowStore struct {
	*workload
	proxy *slowProxy
	keys  []string // of the store in the settings of a node
	rows  []*slowRow

	// Only S3 and Swift have these fields.
	bucket    string // URL
	authorize func(*http.Request) error
	glance    []string // options of the store in Glance
	folder    string   // of the bucket; only S3 has it
}

// behindProxy returns the URL at which the proxy answers for a server's URL.
func (s *slowStore) behindProxy(direct string) string {
	u, err := url.Parse(direct)
	s.check(err)
	dial := func(ctx context.Context) (net.Conn, error) { return (&net.Dialer{}).DialContext(ctx, "tcp", u.Host) }
	return "http://" + s.startProxy("127.0.0.1:0", dial, s.proxy.transfer).addr + u.Path
}

func (l *workload) startSlowS3(speed storeSpeed) *slowStore {
	s, server := &slowStore{workload: l, proxy: newSlowProxy(speed)}, testenv.NewVersitygw(l)
	endpoint := s.behindProxy(server.URL)
	s.bucket, s.folder = endpoint+"/images", filepath.Join(server.Data, "images")
	s.keys = []string{
		"type=s3", "endpoint=" + endpoint, "bucket=images",
		"access_key=" + server.Access, "secret_key=" + server.Secret,
	}
	s.glance = []string{
		"s3_store_host=" + endpoint, "s3_store_bucket=images", "s3_store_bucket_url_format=path",
		"s3_store_access_key=" + server.Access, "s3_store_secret_key=" + server.Secret,
		"s3_store_region_name=us-east-1",
	}
	s.authorize = func(r *http.Request) error {
		const noHash = "UNSIGNED-PAYLOAD"
		r.Header.Set("X-Amz-Content-Sha256", noHash)
		account := aws.Credentials{AccessKeyID: server.Access, SecretAccessKey: server.Secret}
		return signer.NewSigner().SignHTTP(l.ctx, account, r, noHash, "s3", "us-east-1", time.Now())
	}
	l.check(s.send(http.MethodPut, "", http.NoBody, 0))
	return s
}

func (l *workload) startSlowSwift(speed storeSpeed) *slowStore {
	s, server := &slowStore{workload: l, proxy: newSlowProxy(speed)}, testenv.Swift(l)
	c := swift.Connection{AuthUrl: s.behindProxy(server.AuthURL), UserName: server.User, ApiKey: server.Key}
	l.check(c.Authenticate(l.ctx))
	s.bucket = c.StorageUrl + "/glance" // Swift names the host of the login, which is the proxy
	s.keys = []string{
		"type=swift", "auth_version=1", "auth_url=" + c.AuthUrl, "user=" + server.User, "key=" + server.Key,
	}
	s.authorize = func(r *http.Request) error {
		r.Header.Set("X-Auth-Token", c.AuthToken)
		return nil
	}
	l.check(s.send(http.MethodPut, "", http.NoBody, 0))
	return s
}

func (l *workload) startSlowCeph(speed storeSpeed) (*slowStore, *testenv.CephCluster) {
	s := &slowStore{workload: l, proxy: newSlowProxy(speed)}
	c := testenv.CephBehind(l, s.proxy.transfer)
	s.keys = []string{"type=rbd", "conf=" + c.Conf, "pool=" + c.Pool, "user=" + c.User}
	return s, c
}

// send sends a request with n bytes to the bucket, and discards the answer.
func (s *slowStore) send(method, path string, body io.Reader, n int64) error {
	return s.sendWith(http.Header{}, method, path, body, n)
}

func (s *slowStore) sendWith(header http.Header, method, path string, body io.Reader, n int64) error {
	r, err := http.NewRequestWithContext(s.ctx, method, s.bucket+path, body)
	if err != nil {
		return err
	}
	r.Header, r.ContentLength = header, n
	if err := s.authorize(r); err != nil {
		return err
	}
	resp, err := recordClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("%s %s: %s", method, r.URL.Path, resp.Status)
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

const controlRequests = 16

// measureControl returns the rates at which controlRequests plain requests at once write and read a file.
func (s *slowStore) measureControl(file string) (writes, reads float64) {
	f, err := os.Open(file)
	s.check(err)
	defer f.Close()
	inParts := func(name string, send func(path string, i int64) error) float64 {
		return s.measurePeer(name, func() {
			var all errgroup.Group
			for i := range int64(controlRequests) {
				all.Go(func() error { return send(fmt.Sprint("/control-", i), i) })
			}
			s.check(all.Wait())
		})
	}
	n := s.size / controlRequests
	writes = inParts("control, writes", func(path string, i int64) error {
		return s.send(http.MethodPut, path, io.NewSectionReader(f, i*n, n), n)
	})
	return writes, inParts("control, reads", func(path string, _ int64) error {
		return s.send(http.MethodGet, path, http.NoBody, 0)
	})
}

// newStoreNode returns a node that is not running. Its audit is off, because the proxy would count those reads too.
func (s *slowStore) newStoreNode(sets ...string) *glimpse {
	sets = append(sets, "cache.memory.size=2GiB", "audit.store_period=0s", "default_store=slow")
	for _, key := range s.keys {
		sets = append(sets, "stores.slow."+key)
	}
	return s.newNode(sets...)
}
