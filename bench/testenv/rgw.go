package testenv

import (
	"fmt"
	"os"
	"testing"
)

// RGWServer is a real Ceph object gateway with the APIs of S3 and Swift. It has one user
// with all permissions.
type RGWServer struct {
	URL    string // URL of the S3 API, without a slash at the end; path-style requests, region "default"
	TLSURL string // URL of the S3 API with TLS
	CA     string // file with the CA certificate for TLSURL

	AccessKey, SecretKey string // credentials for S3

	SwiftAuth    string // authentication URL of the Swift API, version 1
	SwiftTLSAuth string
	SwiftUser    string
	SwiftKey     string
}

// RGW returns the gateway of the test process. It uses the cluster of Ceph.
var RGW = shared(newRGW)

// Without tcp_nodelay, every small response takes 44 ms. The index of a bucket has one
// shard, because each shard costs a request when a bucket is created.
const rgwConf = `
[client.rgw.x]
keyring = %[1]s/rgw/keyring
rgw data = %[1]s/rgw
rgw frontends = beast endpoint=%[2]s ssl_endpoint=%[3]s ssl_certificate=%[4]s ssl_private_key=%[5]s tcp_nodelay=1
log file = %[1]s/log/rgw.log
rgw enable apis = s3, swift, swift_auth, admin
rgw enable usage log = false
rgw enable ops log = false
rgw thread pool size = 64
rgw swift account in url = true
rgw gc obj min wait = 5
rgw gc processor period = 10
rgw dynamic resharding = false
rgw override bucket index max shards = 1
rgw relaxed s3 bucket names = true
`

func newRGW(t testing.TB) *RGWServer {
	Need(t, "radosgw", "radosgw-admin")
	c, addr, tls := Ceph(t), FreeAddress(t), FreeAddress(t)
	r := &RGWServer{
		URL: "http://" + addr, TLSURL: "https://" + tls,
		AccessKey: "IMGACCESS", SecretKey: "IMGSECRET", SwiftUser: "img:swift", SwiftKey: "swiftsecret",
	}
	r.SwiftAuth, r.SwiftTLSAuth = r.URL+"/auth/v1.0", r.TLSURL+"/auth/v1.0"
	cert, key := Certificate(t)
	r.CA = cert
	conf, err := os.ReadFile(c.Conf)
	check(t, err)
	writeFile(t, c.Conf, string(conf)+fmt.Sprintf(rgwConf, c.dir, addr, tls, cert, key))
	check(t, os.Mkdir(c.dir+"/rgw", 0o755))
	c.ceph(t, "auth", "get-or-create", "client.rgw.x", "mon", "allow rw", "osd", "allow rwx", "-o", c.dir+"/rgw/keyring")
	p := c.launch(t, "rgw", "radosgw", "-n", "client.rgw.x")
	// The first start creates the pools, which takes most of the time.
	check(t, p.waitUntilReady(r.URL+"/swift/healthcheck"))
	Run(t, nil, "radosgw-admin", "-c", c.Conf, "user", "create", "--uid=img", "--display-name=img", "--access-key="+r.AccessKey, "--secret-key="+r.SecretKey)
	Run(t, nil, "radosgw-admin", "-c", c.Conf, "subuser", "create", "--uid=img", "--subuser="+r.SwiftUser, "--access=full", "--key-type=swift", "--secret-key="+r.SwiftKey)
	return r
}
