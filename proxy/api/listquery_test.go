package api

import (
	"net/url"
	"slices"
	"strings"
	"testing"
	"uuid"
)

// Horizon requests the images of many servers at once, with a URL of up to 8 KiB.
func TestListFilterAcceptsHundredsOfValues(t *testing.T) {
	n := newNode(t, nil)
	id := n.newImage(memberToken, "")
	for _, field := range []string{"id", "name", "status", "disk_format", "container_format"} {
		for _, count := range []int{1, 219, 700} {
			values := []string{id, "x", "queued", "raw", "bare"}
			for range count {
				values = append(values, uuid.New().String())
			}
			r := n.get(memberToken, "/v2/images?"+url.Values{field: {"in:" + strings.Join(values, ",")}}.Encode())
			if r.code != 200 || len(r.decodeJSON(t)["images"].([]any)) != 1 {
				t.Errorf("%s, %d values: %d %.200s", field, count, r.code, r.body)
			}
		}
	}
	if r := n.get(memberToken, "/v2/images?name=in:"+strings.Repeat("a,", maxValues+1)); r.code != 400 {
		t.Errorf("too many values: %d", r.code)
	}
}

func TestParseFilterValues(t *testing.T) {
	for in, want := range map[string][]string{
		`x`: {"x"}, `eq:x`: {"x"}, `eq:in:x`: {"in:x"}, `2026-12-17T15:00:00Z`: {"2026-12-17T15:00:00Z"}, `2026-12-17 15:00:00`: {"2026-12-17 15:00:00"},
		`in:a`: {"a"}, `in:a,b`: {"a", "b"}, `in:`: nil, `in:a,`: {"a"}, `in:a,,b`: {"a", "", "b"}, `in:,`: {""},
		`in:"a,b",c`: {"a,b", "c"}, `in:c,"a,b"`: {"c", "a,b"}, `in:""`: {""}, `in:"a\"b"`: {`a"b`}, `in:"ä\b"`: {`ä\b`},
	} {
		if got, err := parseFilterValues(in); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q %v, want %q", in, got, err, want)
		}
	}
	for _, in := range []string{`a:b`, `neq:x`, `in:"a`, `in:"a"b`, `in:x"a"`, `in:a,"b`} {
		if got, err := parseFilterValues(in); err == nil {
			t.Errorf("%s: %q", in, got)
		}
	}
}

// Glance accepts these forms, and scripts use them.
func TestListParametersMayContainSpaces(t *testing.T) {
	n := newNode(t, nil)
	n.newImage(memberToken, "")
	for q, want := range map[string]int{
		"limit=%201": 200, "limit=99999999999999999999": 200, "sort_key=%20name&sort_dir=asc%20": 200, "sort=name:asc%20,%20size": 200,
		"limit=-99999999999999999999": 400, "limit=1%201": 400, "sort=name%20asc": 400,
	} {
		if r := n.get(memberToken, "/v2/images?"+q); r.code != want || want == 200 && len(r.decodeJSON(t)["images"].([]any)) != 1 {
			t.Errorf("%s: %d %s", q, r.code, r.body)
		}
	}
}
