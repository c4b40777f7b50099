//go:build servers

package nodetest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// ComparedStores returns all stores. Both services split images of more than 5 MiB into
// parts.
func ComparedStores(t *testing.T, folder string) []ComparedStore {
	cert, key := testenv.Certificate(t)
	t.Setenv("AWS_CA_BUNDLE", cert) // this version of Glance has no option for the CA
	plain, secure, swift := testenv.Versitygw(t), testenv.VersitygwTLS(t, cert, key), testenv.Swift(t)
	keys := plain.Access + ":" + plain.Secret + "@"
	login := OverTLS(t, swift.AuthURL, cert, key)
	refs := filepath.Join(t.TempDir(), "refs.conf")
	testkit.Must(t, os.WriteFile(refs, fmt.Appendf(nil, "[site]\nauth_version = 1\nauth_address = %s\nuser = %s\nkey = %s\n", swift.AuthURL, swift.User, swift.Key), 0o600))
	all := []ComparedStore{
		{
			ID: "main", Kind: "file", Glance: []string{"filesystem_store_datadir=" + folder}, Glimpse: []string{"path=" + folder},
			In:  FilesIn(folder),
			Old: []LocationForm{{From: "file://", To: "filesystem://"}, {}},
		},
		{
			ID: "one", Kind: "s3", Glance: glanceS3(plain, "one"), Glimpse: append(OurS3(plain, "one"), "conditional_writes=on"),
			In: FilesIn(plain.Data + "/one"), Pieces: parts(plain.Data + "/one"),
			Old: []LocationForm{{From: keys, Unread: true}, {From: "s3://" + keys, To: "s3+http://", Unread: true}, {From: "s3://", To: "s3+http://"}, {}},
		},
		{
			ID: "two", Kind: "s3", Glance: glanceS3(secure, "two"), Glimpse: append(OurS3(secure, "two"), "cacert="+cert),
			In: FilesIn(secure.Data + "/two"), Pieces: parts(secure.Data + "/two"),
			Old: []LocationForm{{From: keys, Unread: true}, {From: "s3+https://", To: "s3://", Unread: true}, {}},
		},
		{
			ID: "user", Kind: "swift",
			Glance: append(glanceSwift("user"), "swift_store_auth_version=1", "swift_store_auth_address="+login, "swift_store_user="+swift.User,
				"swift_store_key="+swift.Key, "swift_store_cacert="+cert),
			Glimpse: append(ourSwift("user"), "auth_version=1", "auth_url="+login, "user="+swift.User, "key="+swift.Key, "cacert="+cert),
			In:      SwiftObjects(swift, "user"), Pieces: segments(swift, "user"),
			Old: []LocationForm{
				{From: "swift+https://test%3Atester:", To: "swift://test:tester:"},
				{From: "swift+https://", To: "swift://"},
				{From: "swift+https://test%3Atester:testing@" + strings.TrimPrefix(login, "https://"), To: "swift+config://ref1"},
				{},
			},
		},
		{
			ID: "refs", Kind: "swift",
			Glance:  append(glanceSwift("refs"), "swift_store_config_file="+refs, "default_swift_reference=site"),
			Glimpse: append(ourSwift("refs"), "config_file="+refs, "default_swift_reference=site"),
			In:      SwiftObjects(swift, "refs"), Pieces: segments(swift, "refs"),
			Old: []LocationForm{{From: "swift+config://site", To: "swift+http://test:tester:testing@" + strings.TrimPrefix(swift.AuthURL, "http://")}, {}},
		},
	}
	if testenv.HasCeph(t) {
		all = append(all, cephPool(t))
	}
	if os.Getenv("GLIMPSE_LONG") != "" {
		all = append(all, cephGateway(t)...)
	}
	return all
}

// cephPool returns a store in a Ceph pool.
func cephPool(t *testing.T) ComparedStore {
	c := testenv.Ceph(t)
	const name = "beside"
	c.NewPool(t, name)
	c.NewUser(t, name, testenv.GlanceRights(name)...)
	return ComparedStore{
		ID: "ceph", Kind: "rbd",
		Glance:  []string{"rbd_store_ceph_conf=" + c.Conf, "rbd_store_pool=" + name, "rbd_store_user=" + name, "rbd_store_chunk_size=4"},
		Glimpse: []string{"conf=" + c.Conf, "pool=" + name, "user=" + name, "chunk_size=4MiB"},
		In:      func(t *testing.T) []string { return strings.Fields(c.RBD(t, "ls", name)) },
		Pieces: func(t *testing.T, key string) int {
			t.Helper()
			var info struct{ Objects int }
			testkit.Must(t, json.Unmarshal([]byte(c.RBD(t, "info", "--format", "json", name+"/"+key)), &info))
			return info.Objects
		},
		Tail: "/snap",
		Old:  []LocationForm{{From: "rbd://" + c.FSID + "/" + name + "/", To: "rbd://", Short: true}, {}},
		Age: func(t *testing.T, key string) {
			t.Helper()
			c.RBD(t, "snap", "unprotect", name+"/"+key+"@snap")
			c.RBD(t, "snap", "rm", "--no-progress", name+"/"+key+"@snap")
		},
	}
}

// cephGateway returns the stores of a Ceph gateway, one for each protocol.
func cephGateway(t *testing.T) []ComparedStore {
	g := testenv.RGW(t)
	s3 := &testenv.S3Server{URL: g.URL, Access: g.AccessKey, Secret: g.SecretKey}
	swift := &testenv.SwiftServer{AuthURL: g.SwiftAuth, User: g.SwiftUser, Key: g.SwiftKey}
	return []ComparedStore{
		{
			ID: "gate", Kind: "s3", Glance: glanceS3(s3, "three"), Glimpse: append(OurS3(s3, "three"), "region=default"),
			In:  SwiftObjects(swift, "three"),
			Old: []LocationForm{{From: s3.Access + ":" + s3.Secret + "@", Unread: true}, {}},
		},
		{
			ID: "port", Kind: "swift",
			Glance:  append(glanceSwift("port"), "swift_store_auth_version=1", "swift_store_auth_address="+swift.AuthURL, "swift_store_user="+swift.User, "swift_store_key="+swift.Key),
			Glimpse: append(ourSwift("port"), "auth_version=1", "auth_url="+swift.AuthURL, "user="+swift.User, "key="+swift.Key, "conditional_put=false"),
			In:      SwiftObjects(swift, "port"), Pieces: segments(swift, "port"),
			Old: []LocationForm{{From: "img%3Aswift:", To: "img:swift:"}, {}},
		},
	}
}

func glanceS3(s *testenv.S3Server, bucket string) []string {
	return []string{
		"s3_store_host=" + s.URL, "s3_store_access_key=" + s.Access, "s3_store_secret_key=" + s.Secret, "s3_store_bucket=" + bucket,
		"s3_store_create_bucket_on_put=true", "s3_store_bucket_url_format=path", "s3_store_large_object_size=5", "s3_store_large_object_chunk_size=5",
	}
}

// OurS3 returns the keys of a store of Glimpse in this bucket.
func OurS3(s *testenv.S3Server, bucket string) []string {
	return []string{"endpoint=" + s.URL, "access_key=" + s.Access, "secret_key=" + s.Secret, "bucket=" + bucket, "create_bucket=true", "part_size=8MiB", "location_credentials=true"}
}

// SwiftObjects lists the objects in a container.
func SwiftObjects(s *testenv.SwiftServer, container string) func(*testing.T) []string {
	return func(t *testing.T) []string { return SwiftListing(t, s, container, "") }
}

func segments(s *testenv.SwiftServer, container string) func(*testing.T, string) int {
	return func(t *testing.T, key string) int {
		return len(SwiftListing(t, s, container, key)) - 1 // without the manifest
	}
}

// SwiftListing returns the names of the objects in a container that begin with prefix.
func SwiftListing(t *testing.T, s *testenv.SwiftServer, container, prefix string) []string {
	t.Helper()
	login := API{T: t}.Do("GET", s.AuthURL, nil, "X-Auth-User", s.User, "X-Auth-Key", s.Key)
	login.Body.Close()
	in := API{T: t, Base: login.Header.Get("X-Storage-Url"), Token: login.Header.Get("X-Auth-Token")}
	code, body := in.Text("GET", "/"+container+"?prefix="+prefix, "")
	if code/100 != 2 {
		t.Fatalf("listing: %d %s", code, body)
	}
	return strings.Fields(body)
}
