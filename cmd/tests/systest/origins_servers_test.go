//go:build servers

package systest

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

// comparedStores returns all stores. Both services split images of more than 5 MiB into
// parts.
func comparedStores(t *testing.T, folder string) []comparedStore {
	cert, key := testenv.Certificate(t)
	t.Setenv("AWS_CA_BUNDLE", cert) // this version of Glance has no option for the CA
	plain, secure, swift := testenv.Versitygw(t), testenv.VersitygwTLS(t, cert, key), testenv.Swift(t)
	keys := plain.Access + ":" + plain.Secret + "@"
	login := overTLS(t, swift.AuthURL, cert, key)
	refs := filepath.Join(t.TempDir(), "refs.conf")
	testkit.Must(t, os.WriteFile(refs, fmt.Appendf(nil, "[site]\nauth_version = 1\nauth_address = %s\nuser = %s\nkey = %s\n", swift.AuthURL, swift.User, swift.Key), 0o600))
	all := []comparedStore{
		{
			id: "main", kind: "file", glance: []string{"filesystem_store_datadir=" + folder}, glimpse: []string{"path=" + folder},
			in:  files(folder),
			old: []form{{from: "file://", to: "filesystem://"}, {}},
		},
		{
			id: "one", kind: "s3", glance: glanceS3(plain, "one"), glimpse: append(ourS3(plain, "one"), "conditional_writes=on"),
			in: files(plain.Data + "/one"), pieces: parts(plain.Data + "/one"),
			old: []form{{from: keys, unread: true}, {from: "s3://" + keys, to: "s3+http://", unread: true}, {from: "s3://", to: "s3+http://"}, {}},
		},
		{
			id: "two", kind: "s3", glance: glanceS3(secure, "two"), glimpse: append(ourS3(secure, "two"), "cacert="+cert),
			in: files(secure.Data + "/two"), pieces: parts(secure.Data + "/two"),
			old: []form{{from: keys, unread: true}, {from: "s3+https://", to: "s3://", unread: true}, {}},
		},
		{
			id: "user", kind: "swift",
			glance: append(glanceSwift("user"), "swift_store_auth_version=1", "swift_store_auth_url="+login, "swift_store_user="+swift.User,
				"swift_store_key="+swift.Key, "swift_store_cacert="+cert),
			glimpse: append(ourSwift("user"), "auth_version=1", "auth_url="+login, "user="+swift.User, "key="+swift.Key, "cacert="+cert),
			in:      objects(swift, "user"), pieces: segments(swift, "user"),
			old: []form{
				{from: "swift+https://test%3Atester:", to: "swift://test:tester:"},
				{from: "swift+https://", to: "swift://"},
				{from: "swift+https://test%3Atester:testing@" + strings.TrimPrefix(login, "https://"), to: "swift+config://ref1"},
				{},
			},
		},
		{
			id: "refs", kind: "swift",
			glance:  append(glanceSwift("refs"), "swift_store_config_file="+refs, "default_swift_reference=site"),
			glimpse: append(ourSwift("refs"), "config_file="+refs, "default_swift_reference=site"),
			in:      objects(swift, "refs"), pieces: segments(swift, "refs"),
			old: []form{{from: "swift+config://site", to: "swift+http://test:tester:testing@" + strings.TrimPrefix(swift.AuthURL, "http://")}, {}},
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
func cephPool(t *testing.T) comparedStore {
	c := testenv.Ceph(t)
	const name = "beside"
	c.NewPool(t, name)
	c.NewUser(t, name, testenv.GlanceRights(name)...)
	return comparedStore{
		id: "ceph", kind: "rbd",
		glance:  []string{"rbd_store_ceph_conf=" + c.Conf, "rbd_store_pool=" + name, "rbd_store_user=" + name, "rbd_store_chunk_size=4"},
		glimpse: []string{"conf=" + c.Conf, "pool=" + name, "user=" + name, "chunk_size=4MiB"},
		in:      func(t *testing.T) []string { return strings.Fields(c.RBD(t, "ls", name)) },
		pieces: func(t *testing.T, key string) int {
			t.Helper()
			var info struct{ Objects int }
			testkit.Must(t, json.Unmarshal([]byte(c.RBD(t, "info", "--format", "json", name+"/"+key)), &info))
			return info.Objects
		},
		tail: "/snap",
		old:  []form{{from: "rbd://" + c.FSID + "/" + name + "/", to: "rbd://", short: true}, {}},
		age: func(t *testing.T, key string) {
			t.Helper()
			c.RBD(t, "snap", "unprotect", name+"/"+key+"@snap")
			c.RBD(t, "snap", "rm", "--no-progress", name+"/"+key+"@snap")
		},
	}
}

// cephGateway returns the stores of a Ceph gateway, one for each protocol.
func cephGateway(t *testing.T) []comparedStore {
	g := testenv.RGW(t)
	s3 := &testenv.S3Server{URL: g.URL, Access: g.AccessKey, Secret: g.SecretKey}
	swift := &testenv.SwiftServer{AuthURL: g.SwiftAuth, User: g.SwiftUser, Key: g.SwiftKey}
	return []comparedStore{
		{
			id: "gate", kind: "s3", glance: glanceS3(s3, "three"), glimpse: append(ourS3(s3, "three"), "region=default"),
			in:  objects(swift, "three"),
			old: []form{{from: s3.Access + ":" + s3.Secret + "@", unread: true}, {}},
		},
		{
			id: "port", kind: "swift",
			glance:  append(glanceSwift("port"), "swift_store_auth_version=1", "swift_store_auth_url="+swift.AuthURL, "swift_store_user="+swift.User, "swift_store_key="+swift.Key),
			glimpse: append(ourSwift("port"), "auth_version=1", "auth_url="+swift.AuthURL, "user="+swift.User, "key="+swift.Key, "conditional_put=false"),
			in:      objects(swift, "port"), pieces: segments(swift, "port"),
			old: []form{{from: "img%3Aswift:", to: "img:swift:"}, {}},
		},
	}
}

func glanceS3(s *testenv.S3Server, bucket string) []string {
	return []string{
		"s3_store_host=" + s.URL, "s3_store_access_key=" + s.Access, "s3_store_secret_key=" + s.Secret, "s3_store_bucket=" + bucket,
		"s3_store_create_bucket_on_put=true", "s3_store_bucket_url_format=path", "s3_store_large_object_size=5", "s3_store_large_object_chunk_size=5",
	}
}

func ourS3(s *testenv.S3Server, bucket string) []string {
	return []string{"endpoint=" + s.URL, "access_key=" + s.Access, "secret_key=" + s.Secret, "bucket=" + bucket, "create_bucket=true", "part_size=8MiB", "location_credentials=true"}
}

// objects lists the objects in a container.
func objects(s *testenv.SwiftServer, container string) func(*testing.T) []string {
	return func(t *testing.T) []string { return listing(t, s, container, "") }
}

func segments(s *testenv.SwiftServer, container string) func(*testing.T, string) int {
	return func(t *testing.T, key string) int { return len(listing(t, s, container, key)) - 1 } // without the manifest
}

func listing(t *testing.T, s *testenv.SwiftServer, container, prefix string) []string {
	t.Helper()
	login := api{t: t}.do("GET", s.AuthURL, nil, "X-Auth-User", s.User, "X-Auth-Key", s.Key)
	login.Body.Close()
	in := api{t: t, base: login.Header.Get("X-Storage-Url"), token: login.Header.Get("X-Auth-Token")}
	code, body := in.text("GET", "/"+container+"?prefix="+prefix, "")
	if code/100 != 2 {
		t.Fatalf("listing: %d %s", code, body)
	}
	return strings.Fields(body)
}
