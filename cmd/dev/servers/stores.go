package main

import (
	"debug/buildinfo"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"

	"glimpse/bench/testenv"
)

// originServer provides one or more image stores. start fails t if the server can't be started.
type originServer struct {
	name  string
	start func(t *testenv.Standalone) []store
}

// store is a store section of the node's configuration.
type store struct {
	id      string
	keys    string // lines of the section
	uploads bool   // accepts uploads
	tag     string // build tag that the glimpse binary needs
}

var servers = []originServer{
	{"swift", swift},
	{"versitygw", versitygw},
	{"radosgw", radosgw},
	{"ceph", ceph},
	{"nginx", nginx},
}

func swift(t *testenv.Standalone) []store {
	s := testenv.Swift(t)
	return []store{{id: "swift", uploads: true, keys: swiftKeys(s.AuthURL, s.User, s.Key, true)}}
}

func swiftKeys(auth, user, key string, conditional bool) string {
	return fmt.Sprintf(`type: swift
auth_url: %s
auth_version: 1
user: %s
key: %s
container: glance
create_container_on_put: true
conditional_put: %t
`, auth, user, key, conditional)
}

func versitygw(t *testenv.Standalone) []store {
	s := testenv.Versitygw(t)
	return []store{{id: "s3", uploads: true, keys: s3Keys(s.URL, s.Access, s.Secret, "us-east-1")}}
}

func s3Keys(endpoint, access, secret, region string) string {
	return fmt.Sprintf(`type: s3
endpoint: %s
access_key: %s
secret_key: %s
region: %s
bucket: images
create_bucket: true
`, endpoint, access, secret, region)
}

// radosgw provides a store for each of its protocols, S3 and Swift.
func radosgw(t *testenv.Standalone) []store {
	s := testenv.RGW(t)
	return []store{
		{id: "radosgw", uploads: true, keys: s3Keys(s.URL, s.AccessKey, s.SecretKey, "default")},
		{id: "radosgw-swift", uploads: true, keys: swiftKeys(s.SwiftAuth, s.SwiftUser, s.SwiftKey, false)},
	}
}

func ceph(t *testenv.Standalone) []store {
	c := testenv.Ceph(t)
	return []store{{id: "rbd", uploads: true, tag: "ceph", keys: fmt.Sprintf("type: rbd\nconf: %q\nuser: %s\npool: %s\n", c.Conf, c.User, c.Pool)}}
}

// nginx serves a folder with one example file.
func nginx(t *testenv.Standalone) []store {
	w := testenv.Nginx(t, "")
	if err := os.WriteFile(filepath.Join(w.Root, "first.img"), []byte(strings.Repeat("a file on a web server\n", 1<<18)), 0o644); err != nil {
		t.Fatal(err)
	}
	return []store{{id: "web", keys: fmt.Sprintf(`type: http
allowed_hosts: [127.0.0.1]
# This store serves the files in %[1]s, for example %[2]s/first.img.
# To use such a file as the data of image ID, which must have no data yet:
# curl http://127.0.0.1:9292/v2/images/ID/locations -H 'Content-Type: application/json' -d '{"url": "%[2]s/first.img"}'
`, w.Root, w.URL)}}
}

// configuration returns the configuration of a node with all available stores.
func (d daemonCmd) configuration(found map[string][]store) (string, error) {
	var sections strings.Builder
	first := ""
	for _, s := range servers {
		for _, st := range found[s.name] {
			indent, head := "  ", ""
			switch {
			case st.tag != "" && !hasBuildTag(d.Binary, st.tag):
				indent, head = "  # ", fmt.Sprintf("  # This store needs a node that was built with the tag %s:\n", st.tag)
			case st.uploads && first == "":
				first = st.id
			}
			fmt.Fprintf(&sections, "%s%s%s:\n", head, indent, st.id)
			for l := range strings.Lines(st.keys) {
				fmt.Fprintf(&sections, "%s  %s", indent, l)
			}
		}
	}
	if first == "" {
		return "", errors.New("no server for uploads could be started; run make test-deps as root (Debian or Ubuntu) to install all servers")
	}
	return fmt.Sprintf(`# A node with the image stores in this folder. To select the store of an upload, send the header X-Image-Meta-Store: ID.
data_dir: %q
default_store: %s
import:
  allowed_ports: [] # for the files of the web server
stores:
%s`, filepath.Join(d.data(), "node"), first, sections.String()), nil
}

func hasBuildTag(program, tag string) bool {
	info, err := buildinfo.ReadFile(program)
	return err == nil && slices.ContainsFunc(info.Settings, func(s debug.BuildSetting) bool {
		return s.Key == "-tags" && slices.Contains(strings.Split(s.Value, ","), tag)
	})
}
