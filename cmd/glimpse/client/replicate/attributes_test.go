package replicate

import (
	"reflect"
	"testing"

	"glimpse/cmd/glimpse/client/imageapi"
)

func TestReservedPropertiesAreNotCopied(t *testing.T) {
	source := imageapi.Record{
		"id": "x", "name": "a", "status": "active", "os_glance_importing_to_stores": "", "os_glance_failed_import": "", "locations": []any{}, "direct_url": "file:///x",
		"owner_specified.openstack.sha256": "abc", "checksum": "def", "os_type": nil, "owner": "p1",
		"glimpse_expected_hash": "x", "os_glance_verified_hash": "x",
	}
	want := imageapi.Record{"name": "a", "owner_specified.openstack.sha256": "abc", "owner": "p2"}
	if got := New(Config{Owner: "p2"}).wantedAttributes(source); !reflect.DeepEqual(got, want) {
		t.Errorf("%v", got)
	}
}

func TestHashDecidesWhetherDataIsTheSame(t *testing.T) {
	image := func(size float64, algo, hash, checksum any) imageapi.Record {
		return imageapi.Record{"size": size, "os_hash_algo": algo, "os_hash_value": hash, "checksum": checksum}
	}
	converted := func(size, checksum, hash string) imageapi.Record {
		m := image(9, "sha512", "ee", "99")
		m["os_glance_uploaded_size"], m["os_glance_uploaded_checksum"], m["os_glance_uploaded_hash"] = size, checksum, hash
		return m
	}
	a := image(1, "sha512", "aa", "cc")
	for _, c := range []struct {
		b    imageapi.Record
		want bool
	}{
		{image(1, "sha512", "AA", nil), true},
		{image(2, "sha512", "aa", "cc"), false},
		{image(1, "sha512", "bb", "cc"), false},
		{image(1, "sha256", "bb", "cc"), true},
		{image(1, "sha256", "aa", "dd"), false},
		{image(1, nil, nil, nil), true},
		{imageapi.Record{"size": 9.0, "os_hash_value": "ee", "os_glance_uploaded_hash": "sha512:aa"}, true}, // the raw disk in the image
		{imageapi.Record{"size": 9.0, "os_hash_value": "ee", "os_glance_uploaded_hash": "sha512:bb"}, false},
		{converted("1", "cc", "sha256:dd"), true},
		{converted("1", "ff", "sha256:dd"), false},
		{converted("1", "", ""), true}, // the target hashes later
		{converted("2", "", ""), false},
	} {
		if got := hasSameData(a, c.b); got != c.want || hasSameData(c.b, a) != c.want {
			t.Errorf("%v: %v", c.b, got)
		}
	}
}

func TestOnlyAnImportExplainsAnotherFormat(t *testing.T) {
	source := imageapi.Record{"id": "x", "disk_format": "qcow2", "size": 1.0, "checksum": "aa"}
	for _, c := range []struct {
		format         string
		imported, want bool
	}{{"raw", true, true}, {"raw", false, false}, {"qcow2", true, false}} {
		copied := imageapi.Record{
			"id": "x", "status": "active", "disk_format": c.format, "size": 9.0, "checksum": "bb",
			"tags": mark{original: "x", imported: c.imported}.tags(),
		}
		if isCopyOfData(source, copied) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
