package api

import (
	"strings"
	"testing"

	"glimpse/registry/image"
)

func TestInvalidListsOfBlocksAreRefused(t *testing.T) {
	for list, want := range map[string]image.Kind{
		"": image.Invalid, "x": image.Invalid, "3-1": image.Invalid, "1,": image.Invalid, "-1": image.Invalid, "4294967296": image.Invalid, "1-2-3": image.Invalid,
		"0-1024": image.Invalid, "0-1000,0-23": image.Invalid, strings.Repeat("0", maxBlockList+1): image.Invalid, "5000": image.BadRange, "4999-5000": image.BadRange,
	} {
		if got, err := parseBlockList(list, 5000); image.KindOf(err) != want {
			t.Errorf("%.20q: %v, %v", list, got, err)
		}
	}
	if got, err := parseBlockList("0-999,4999,0-22", 5000); err != nil || len(got) != 1024 || got[1000] != 4999 || got[1023] != 22 {
		t.Errorf("%v, %v", got, err)
	}
}

// Guests on hosts with the disk of a qcow2 image continue when the store has the raw disk.
func TestDiskStaysTheSameAfterConversion(t *testing.T) {
	raw := "bb"
	m := image.Image{HashValue: &raw, Properties: map[string]string{image.UploadedHashProperty: "sha512:aa"}}
	for etag, want := range map[string]bool{`"aa-raw"`: false, `"bb"`: false, `"cc-raw"`: true} {
		if got := isReplaced(m, etag); got != want {
			t.Errorf("%s: %v", etag, got)
		}
	}
}

// A host must not mix the blocks of two images that had the same id.
func TestHostGetsNoBlocksOfOtherData(t *testing.T) {
	n := newNode(t, nil)
	path := "/glimpse/v1/images/" + n.newActiveImage(memberToken, "", []byte("data"))
	for etag, want := range map[string]int{n.get(memberToken, path+"/raw").header.Get("ETag"): 200, `"other-raw"`: 412} {
		for _, part := range []string{"/blocks?list=0", "/holes"} {
			if r := n.get(memberToken, path+part, "If-Match", etag); r.code != want {
				t.Errorf("%s with %s: %d", part, etag, r.code)
			}
		}
	}
}
