//go:build servers

package compat

import (
	"crypto/rand"
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

// ownSetups are compared only with the last release, so they need no recording of a Glance.
func ownSetups() []setup {
	settings := []string{"import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[WEBPORT]", "api.show_multiple_locations=true"}
	all := []setup{
		{name: "extensions", sequences: extensions()},
		{name: "names in folders", sequences: objectNames("file"), store: func(*testing.T, string) []string {
			return []string{"type=file", "path=other"}
		}},
		{name: "names in S3", sequences: objectNames("s3"), store: func(t *testing.T, bucket string) []string {
			s := testenv.Versitygw(t)
			return []string{
				"type=s3", "endpoint=" + s.URL, "access_key=" + s.Access, "secret_key=" + s.Secret,
				"bucket=" + bucket, "create_bucket=true",
			}
		}},
		{name: "names in Swift", sequences: objectNames("swift"), store: func(t *testing.T, container string) []string {
			s := testenv.Swift(t)
			return []string{
				"type=swift", "auth_version=1", "auth_url=" + s.AuthURL, "user=" + s.User, "key=" + s.Key,
				"container=" + container, "create_container_on_put=true",
			}
		}},
	}
	for i := range all {
		all[i].glimpse = settings
	}
	return numbered(all)
}

// storeSettings returns the settings for the store "other" of a setup, and the name of its container.
func (s setup) storeSettings(t *testing.T) (sets []string, container string) {
	container = strings.ToLower(rand.Text())
	if s.store != nil {
		for _, key := range s.store(t, container) {
			sets = append(sets, "stores.other."+key)
		}
	}
	return sets, container
}

// objectNames writes to the store "other" in each way. The locations show the names of the objects.
func objectNames(kind string) []sequence {
	image := queued(1, "private", "")
	upload := func(body string) request {
		return ann.do("PUT", "/v2/images/ID1/file", body, "Content-Type", octets, "X-Image-Meta-Store", "other")
	}
	importing := func(method string) request {
		return root.startImport(`{"method": {"name": ` + method + `}, "stores": ["other"]}`)
	}
	setFormat := func(format string) request {
		return ann.patch(`[{"op": "replace", "path": "/disk_format", "value": "` + format + `"}]`)
	}
	name := "name in " + kind + " after "
	return []sequence{
		named(name+"an upload", image, upload(content), settled()),
		named(name+"a large upload", image, upload(strings.Repeat(content, 200_000)), root.get("/v2/images/ID1")),
		named(name+"a second upload", image, setFormat("qcow2"), upload(content), setFormat("raw"), upload(content), settled()),
		named(name+"staging", image, ann.stage(content), importing(`"glance-direct"`), settled()),
		named(name+"a download", image, importing(`"web-download", "uri": "WEB/a"`), settled()),
		named(name+"a copy", active(1, "private", ""), importing(`"copy-image"`), settled()),
	}
}

// extensions uses the routes that Glance does not have, and queries that it reads in its own way.
func extensions() (all []sequence) {
	const own = "/glimpse/v1/images/ID1/"
	for i, image := range [][]request{active(1, "private", ""), {queued(1, "private", "")}} {
		state := []string{"active", "queued"}[i]
		for _, u := range []user{ann, cat, svc, root} {
			steps := join(image, u.do("HEAD", "/v2/images/ID1/file", ""), u.do("HEAD", own+"raw", ""))
			for _, path := range []string{"manifest", "raw", "holes", "blocks?list=0", "blocks?list=x", "read-order"} {
				steps = append(steps, u.get(own+path))
			}
			all = append(all, named("extensions for "+u.name+" and an image that is "+state, steps,
				u.do("GET", own+"raw", "", "Range", "bytes=2-4"), u.do("PUT", own+"holds/host1", ""), u.remove(own+"holds/host1"),
				u.get("/glimpse/v1/disks/"+strings.Repeat("0", 40))))
		}
	}
	for _, path := range []string{
		"/healthcheck", "/livez", "/glimpse/v1/nodes", "/glimpse/v1/unknown", "/v2/images?name=a;b", "/v2/images?name=100%",
		"/v2/tasks?status=pending;type=import", "/v2/metadefs/namespaces?marker=a;b", "/v2/metadefs/namespaces?resource_types=100%",
	} {
		all = append(all, named("request for "+path, root.get(path)))
	}
	return all
}
