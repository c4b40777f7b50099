package api

import (
	"fmt"
	"strings"
	"testing"

	"glimpse/proxy/api/jsonpatch"
	"glimpse/registry/image"
)

// Each list is refused beyond its limit. At the limit, the request gets its normal answer.
func TestEachListInRequestHasLimit(t *testing.T) {
	n, _, _ := newNodeWithThreeStores(t, func(c *Config) {
		c.Limits.Tags, c.Limits.Properties, c.Limits.Locations = -1, -1, -1
	})
	one := "/v2/images/" + n.newActiveImage(adminToken, "", []byte("data"))
	const namespaces = "/v2/metadefs/namespaces"
	for _, c := range []struct {
		method, request, entry string // LIST in the request stands for the entries, # in an entry for its number
		limit, normal, beyond  int
	}{
		{"POST", `/v2/images {"tags": [LIST]}`, `"t"`, image.MaxEntries, 201, 413},
		{"POST", `/v2/images/none/members {LIST}`, `"p#": "v"`, image.MaxEntries, 400, 413},
		{"POST", `/v2/images/none/members {"a": [LIST]}`, `[]`, image.MaxEntries, 400, 413},
		{"PATCH", one + ` [{"op": "add", "path": "/tags", "value": [LIST]}]`, `"t"`, image.MaxEntries, 200, 413},
		{"PATCH", one + ` [LIST]`, `{"op": "add", "path": "/a", "value": "#"}`, jsonpatch.MaxOperations, 200, 400},
		{
			"PATCH", one + ` [{"op": "replace", "path": "/locations", "value": [LIST]}]`,
			`{"url": "u#", "metadata": {}}`, image.MaxValues, 403, 400,
		},
		{
			"POST", one + `/import {"method": {"name": "copy-image"}, "stores": [LIST]}`,
			`"s#"`, image.MaxValues, 409, 400,
		},
		{"POST", namespaces + `/none/tags {"tags": [LIST]}`, `{"name": "t#"}`, image.MaxEntries, 404, 413},
		{"POST", namespaces + `/none/objects {"name": "o", "required": [LIST]}`, `"r#"`, image.MaxEntries, 404, 413},
		{"GET", namespaces + "?resource_types=LIST", "r#", image.MaxValues, 200, 400},
		{"GET", one + "/file?prefer=LIST", "main", image.MaxValues, 200, 400},
		{"GET", "/v2/images?name=in:LIST", "n#", image.MaxValues, 200, 400},
		{"GET", "/v2/images?LIST", "tag=t#&", maxTagFilters, 200, 400},
		{"GET", "/v2/images?LIST", "p#=v&", maxFilters, 200, 400},
	} {
		for count, want := range map[int]int{c.limit: c.normal, c.limit + 1: c.beyond} {
			entries := make([]string, count)
			for i := range entries {
				entries[i] = strings.ReplaceAll(c.entry, "#", fmt.Sprint(i))
			}
			list := strings.ReplaceAll(strings.Join(entries, ","), "&,", "&")
			path, body, _ := strings.Cut(strings.Replace(c.request, "LIST", list, 1), " ")
			if r := n.request(adminToken, c.method, path, body, "Content-Type", jsonpatch.MediaTypeV21); r.code != want {
				t.Errorf("%s %s with %d entries: %d %.200s, want %d", c.method, c.request, count, r.code, r.body, want)
			}
		}
	}
}
