package api

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

func TestCreateChecksAttributes(t *testing.T) {
	n := newNode(t, nil)
	long := strings.Repeat("a", 256)
	for name, c := range map[string]struct {
		token, body string
		want        int
	}{
		"nothing set":             {memberToken, `{}`, 201},
		"id given":                {memberToken, `{"id": "5f2e4a8c-0000-4000-8000-000000000001"}`, 201},
		"custom property":         {memberToken, `{"os_distro": "debian"}`, 201},
		"tags twice":              {memberToken, `{"tags": ["a", "a"]}`, 201},
		"a list":                  {memberToken, `[]`, 400},
		"a string":                {memberToken, `"x"`, 400},
		"no body":                 {memberToken, ``, 400},
		"not JSON":                {memberToken, `{`, 400},
		"key twice":               {memberToken, `{"name": "a", "name": "b"}`, 400},
		"broken UTF-8":            {memberToken, "{\"name\": \"\xff\"}", 400},
		"deep":                    {memberToken, `{"a":` + strings.Repeat("[", 1000) + strings.Repeat("]", 1000) + `}`, 400},
		"NUL":                     {memberToken, `{"name": "a\u0000b"}`, 400},
		"4 bytes":                 {memberToken, `{"name": "🚀"}`, 400},
		"4 bytes in a tag":        {memberToken, `{"tags": ["🚀"]}`, 400},
		"long name":               {memberToken, `{"name": "` + long + `"}`, 400},
		"long tag":                {memberToken, `{"tags": ["` + long + `"]}`, 400},
		"id is no UUID":           {memberToken, `{"id": "x"}`, 400},
		"custom number":           {memberToken, `{"a": 1}`, 400},
		"custom null":             {memberToken, `{"a": null}`, 400},
		"name is a number":        {memberToken, `{"name": 1}`, 400},
		"min_disk negative":       {memberToken, `{"min_disk": -1}`, 400},
		"min_ram too large":       {memberToken, `{"min_ram": 2147483648}`, 400},
		"min_ram is a fraction":   {memberToken, `{"min_ram": 1.5}`, 400},
		"disk format unknown":     {memberToken, `{"disk_format": "floppy"}`, 400},
		"visibility unknown":      {memberToken, `{"visibility": "secret"}`, 400},
		"protected is a string":   {memberToken, `{"protected": "true"}`, 400},
		"status":                  {memberToken, `{"status": "active"}`, 403},
		"checksum":                {memberToken, `{"checksum": "x"}`, 403},
		"os_hash_value":           {memberToken, `{"os_hash_value": 1}`, 400},
		"self":                    {memberToken, `{"self": "x"}`, 403},
		"stores":                  {memberToken, `{"stores": "x"}`, 403},
		"deleted":                 {memberToken, `{"deleted": true}`, 403},
		"location":                {memberToken, `{"location": "x"}`, 403},
		"locations":               {memberToken, `{"locations": []}`, 403},
		"reserved":                {memberToken, `{"os_glance_x": "x"}`, 403},
		"another owner":           {memberToken, `{"owner": "q"}`, 403},
		"another owner, by admin": {adminToken, `{"owner": "q"}`, 201},
		"public":                  {memberToken, `{"visibility": "public"}`, 403},
		"public, by admin":        {adminToken, `{"visibility": "public"}`, 201},
		"community":               {memberToken, `{"visibility": "community"}`, 201},
		"a reader":                {readerToken, `{}`, 403},
		"no token":                {"", `{}`, 401},
		"too many properties":     {memberToken, `{` + propertyList(129) + `}`, 413},
		"as many as allowed":      {memberToken, `{` + propertyList(128) + `}`, 201},
		"too many tags":           {memberToken, `{"tags": [` + strings.TrimSuffix(tagList(129), ",") + `]}`, 413},
		"too large":               {memberToken, `{"name": "` + strings.Repeat("a", 1<<20) + `"}`, 413},
	} {
		t.Run(name, func(t *testing.T) {
			if r := n.postImage(c.token, c.body); r.code != c.want {
				t.Errorf("got %d %.300s", r.code, r.body)
			}
		})
	}
	if r := n.postImage(memberToken, `{"id": "5f2e4a8c-0000-4000-8000-000000000001"}`); r.code != 409 {
		t.Errorf("a second image with the same id: %d", r.code)
	}
}

func propertyList(n int) string {
	var b []string
	for i := range n {
		b = append(b, fmt.Sprintf(`"p%d": "x"`, i))
	}
	return strings.Join(b, ",")
}

func tagList(n int) (s string) {
	for i := range n {
		s += fmt.Sprintf(`"t%d",`, i)
	}
	return s
}

func TestCreateReturnsNewImage(t *testing.T) {
	n := newNode(t, nil)
	r := n.postImage(memberToken, `{"name": "x", "os_distro": "debian", "tags": ["b", "a", "b"]}`)
	v := r.decodeJSON(t)
	id := v["id"].(string)
	for name, want := range map[string]any{
		"name": "x", "status": "queued", "visibility": "shared", "owner": "p", "os_distro": "debian", "min_disk": 0.0, "min_ram": 0.0,
		"protected": false, "os_hidden": false, "size": nil, "checksum": nil, "disk_format": nil, "virtual_size": nil,
		"self": "/v2/images/" + id, "file": "/v2/images/" + id + "/file", "schema": "/v2/schemas/image",
	} {
		if v[name] != want {
			t.Errorf("%s is %v, want %v", name, v[name], want)
		}
	}
	if got := fmt.Sprint(v["tags"]); got != "[b a]" {
		t.Errorf("tags %s", got)
	}
	if l := r.header.Get("Location"); l != "http://"+n.addr+"/v2/images/"+id {
		t.Errorf("Location %s", l)
	}
	if s := r.header.Get("OpenStack-image-store-ids"); s != "main" {
		t.Errorf("stores %s", s)
	}
	if s := r.header.Get("OpenStack-image-import-methods"); s != "glance-direct,web-download,copy-image" {
		t.Errorf("import methods %s", s)
	}
	if len(v["created_at"].(string)) != len("2026-01-02T03:04:05Z") {
		t.Errorf("created_at %v", v["created_at"])
	}
}

// Callers of several projects access images with all visibilities.
func TestImageAccessByVisibilityAndRole(t *testing.T) {
	n := newNode(t, nil)
	ids := map[string]string{}
	for _, v := range []string{"private", "shared", "community"} {
		ids[v] = n.newActiveImage(memberToken, `, "visibility": "`+v+`"`, []byte("x"))
	}
	ids["public"] = n.newActiveImage(adminToken, `, "visibility": "public", "owner": "p"`, []byte("x"))
	shared := n.newActiveImage(memberToken, `, "visibility": "shared"`, []byte("x"))
	if _, err := n.registry.AddMember(t.Context(), shared, "q", -1); err != nil {
		t.Fatal(err)
	}
	ids["shared with them"] = shared
	for _, c := range []struct {
		image, token     string
		show, file, edit int
	}{
		{"private", memberToken, 200, 200, 200},
		{"private", readerToken, 200, 403, 403},
		{"private", otherToken, 404, 404, 404},
		{"private", adminToken, 200, 200, 200},
		{"private", "", 401, 401, 401},
		{"shared", otherToken, 404, 404, 404},
		{"shared with them", otherToken, 200, 200, 403},
		{"community", otherToken, 200, 200, 403},
		{"public", otherToken, 200, 200, 403},
		{"public", readerToken, 200, 403, 403},
		{"public", "dan:q:reader", 200, 403, 403},
		{"public", "dan:q:", 404, 404, 404},
		{"private", "dan:p:member", 404, 200, 200}, // get_image needs the role reader, the other rules don't
	} {
		path := "/v2/images/" + ids[c.image]
		if r := n.get(c.token, path); r.code != c.show {
			t.Errorf("%s by %q: show %d, want %d", c.image, c.token, r.code, c.show)
		}
		if r := n.get(c.token, path+"/file"); r.code != c.file {
			t.Errorf("%s by %q: file %d, want %d", c.image, c.token, r.code, c.file)
		}
		if r := n.patch(c.token, ids[c.image], `[{"op": "add", "path": "/a", "value": "b"}]`); r.code != c.edit {
			t.Errorf("%s by %q: patch %d, want %d", c.image, c.token, r.code, c.edit)
		}
	}
	if r := n.get("away", "/v2/images"); r.code != 503 || r.header.Get("WWW-Authenticate") != "" {
		t.Errorf("Keystone does not answer: %d", r.code)
	}
	if r := n.get("", "/v2/images"); r.header.Get("WWW-Authenticate") != `Keystone uri="http://k/v3"` {
		t.Errorf("challenge %q", r.header.Get("WWW-Authenticate"))
	}
}

func TestPatchChecksOperations(t *testing.T) {
	n := newNode(t, nil)
	queued := n.newImage(memberToken, `, "there": "x"`)
	active := n.newActiveImage(memberToken, `, "there": "x"`, []byte("x"))
	for name, c := range map[string]struct {
		id, body string
		want     int
	}{
		"nothing":                     {queued, `[]`, 200},
		"name":                        {queued, `[{"op": "replace", "path": "/name", "value": "y"}]`, 200},
		"name to null":                {queued, `[{"op": "replace", "path": "/name", "value": null}]`, 200},
		"add over a property":         {queued, `[{"op": "add", "path": "/there", "value": "y"}]`, 200},
		"escapes":                     {queued, `[{"op": "add", "path": "/a~1b", "value": "y"}]`, 200},
		"tags":                        {queued, `[{"op": "replace", "path": "/tags", "value": ["a", "b"]}]`, 200},
		"one tag":                     {queued, `[{"op": "add", "path": "/tags/-", "value": "a"}]`, 400},
		"replace a missing attribute": {queued, `[{"op": "replace", "path": "/missing", "value": "y"}]`, 409},
		"remove a missing attribute":  {queued, `[{"op": "remove", "path": "/missing"}]`, 409},
		"remove a base property":      {queued, `[{"op": "remove", "path": "/name"}]`, 403},
		"status":                      {queued, `[{"op": "replace", "path": "/status", "value": "active"}]`, 403},
		"id":                          {queued, `[{"op": "replace", "path": "/id", "value": "x"}]`, 403},
		"size":                        {queued, `[{"op": "replace", "path": "/size", "value": 1}]`, 403},
		"reserved":                    {queued, `[{"op": "add", "path": "/os_glance_x", "value": "y"}]`, 403},
		"locations":                   {queued, `[{"op": "add", "path": "/locations/-", "value": {"url": "http://x/", "metadata": {}}}]`, 403},
		"owner":                       {queued, `[{"op": "replace", "path": "/owner", "value": "q"}]`, 403},
		"public":                      {queued, `[{"op": "replace", "path": "/visibility", "value": "public"}]`, 403},
		"community":                   {queued, `[{"op": "replace", "path": "/visibility", "value": "community"}]`, 200},
		"unknown visibility":          {queued, `[{"op": "replace", "path": "/visibility", "value": "x"}]`, 400},
		"format while queued":         {queued, `[{"op": "replace", "path": "/disk_format", "value": "qcow2"}]`, 200},
		"format of an active image":   {active, `[{"op": "replace", "path": "/disk_format", "value": "qcow2"}]`, 403},
		"custom number":               {queued, `[{"op": "add", "path": "/a", "value": 1}]`, 400},
		"negative":                    {queued, `[{"op": "replace", "path": "/min_ram", "value": -1}]`, 400},
		"test":                        {queued, `[{"op": "test", "path": "/name", "value": "y"}]`, 400},
		"object":                      {queued, `{}`, 400},
		"missing image":               {"5f2e4a8c-0000-4000-8000-00000000dead", `[]`, 404},
		"a later operation is wrong":  {queued, `[{"op": "add", "path": "/half", "value": "done"}, {"op": "remove", "path": "/missing"}]`, 409},
	} {
		t.Run(name, func(t *testing.T) {
			if r := n.patch(memberToken, c.id, c.body); r.code != c.want {
				t.Errorf("got %d %.300s", r.code, r.body)
			}
		})
	}
	if v := n.get(memberToken, "/v2/images/"+queued).decodeJSON(t); v["half"] != nil || v["there"] != "y" || v["a/b"] != "y" {
		t.Errorf("got %v", v)
	}
	old := func(body string) response {
		return n.request(memberToken, "PATCH", "/v2/images/"+queued, body, "Content-Type", "application/openstack-images-v2.0-json-patch")
	}
	if r := old(`[{"add": "/there", "value": "z"}]`); r.code != 409 {
		t.Errorf("the old add over a property: %d", r.code)
	}
	if r := old(`[{"replace": "/there", "value": "z"}]`); r.code != 200 {
		t.Errorf("the old replace: %d", r.code)
	}
	if r := n.request(memberToken, "PATCH", "/v2/images/"+queued, `[]`, "Content-Type", "application/json"); r.code != 415 || !strings.Contains(r.header.Get("Accept-Patch"), "v2.1") {
		t.Errorf("as JSON: %d, Accept-Patch %q", r.code, r.header.Get("Accept-Patch"))
	}
	if r := n.patch(adminToken, queued, `[{"op": "replace", "path": "/owner", "value": "q"}]`); r.code != 200 {
		t.Errorf("owner by admin: %d", r.code)
	}
}

func TestAddAndRemoveTags(t *testing.T) {
	n := newNode(t, nil)
	id := n.newImage(memberToken, "")
	tag := func(method, tag string) int {
		return n.request(memberToken, method, "/v2/images/"+id+"/tags/"+tag, "").code
	}
	for _, c := range []struct {
		method, tag string
		want        int
	}{
		{"PUT", "a", 204},
		{"PUT", "a", 204},
		{"PUT", "a%20b%2Fc", 204},
		{"PUT", strings.Repeat("a", 256), 400},
		{"PUT", "%F0%9F%9A%80", 400},
		{"PUT", "%00", 400},
		{"PUT", "%2E", 404},
		{"PUT", "..", 404},
		{"PUT", "%FF", 400},
		{"DELETE", "a", 204},
		{"DELETE", "a", 404},
		{"DELETE", "a%20b%2Fc", 204},
		{"GET", "a", 405},
	} {
		if got := tag(c.method, c.tag); got != c.want {
			t.Errorf("%s %.20s: %d, want %d", c.method, c.tag, got, c.want)
		}
	}
}

func TestDeactivatedImageIsReadableOnlyByAdmins(t *testing.T) {
	n := newNode(t, nil)
	id, queued := n.newActiveImage(memberToken, "", []byte("x")), n.newImage(memberToken, "")
	act := func(token, id, verb string) int {
		return n.request(token, "POST", "/v2/images/"+id+"/actions/"+verb, "").code
	}
	for _, c := range []struct {
		token, id, verb string
		want            int
	}{
		{memberToken, queued, "deactivate", 403}, {memberToken, id, "deactivate", 204}, {memberToken, id, "deactivate", 204}, {readerToken, id, "reactivate", 403}, {otherToken, id, "reactivate", 404},
	} {
		if got := act(c.token, c.id, c.verb); got != c.want {
			t.Errorf("%s by %s: %d, want %d", c.verb, c.token, got, c.want)
		}
	}
	if got := n.get(memberToken, "/v2/images/"+id+"/file").code; got != 403 {
		t.Errorf("data of a deactivated image: %d", got)
	}
	if got := n.get(adminToken, "/v2/images/"+id+"/file").code; got != 200 {
		t.Errorf("by an admin: %d", got)
	}
	if act(memberToken, id, "reactivate") != 204 || n.get(memberToken, "/v2/images/"+id+"/file").code != 200 {
		t.Error("the image is not active again")
	}
}

func TestDeleteChecksPermissionAndProtection(t *testing.T) {
	n := newNode(t, nil)
	id := n.newActiveImage(memberToken, "", []byte("x"))
	del := func(token, id string) int { return n.request(token, "DELETE", "/v2/images/"+id, "").code }
	protected := n.newActiveImage(memberToken, `, "protected": true`, []byte("x"))
	for _, c := range []struct {
		token, id string
		want      int
	}{{otherToken, id, 404}, {readerToken, id, 403}, {memberToken, protected, 403}, {memberToken, id, 204}, {memberToken, id, 404}, {adminToken, id, 404}, {memberToken, "..%2f..", 404}, {memberToken, "x", 404}} {
		if got := del(c.token, c.id); got != c.want {
			t.Errorf("%s by %s: %d, want %d", c.id, c.token, got, c.want)
		}
	}
	if n.store.Len() != 1 {
		t.Errorf("%d objects in the store, want the protected image's", n.store.Len())
	}
	if r := n.postImage(memberToken, `{"id": "`+id+`"}`); r.code != 409 {
		t.Errorf("the id of a deleted image: %d", r.code)
	}
}

func imageNames(t *testing.T, r response) (names []string) {
	t.Helper()
	if r.code != 200 {
		t.Fatalf("%d %s", r.code, r.body)
	}
	var v struct{ Images []struct{ Name string } }
	testkit.Must(t, json.Unmarshal(r.body, &v))
	for _, m := range v.Images {
		names = append(names, m.Name)
	}
	slices.Sort(names)
	return names
}

func TestListFiltersAndSortsImages(t *testing.T) {
	n := newNode(t, nil)
	for _, body := range []string{
		`{"name": "a", "os_distro": "debian", "tags": ["x", "y"], "min_ram": 512, "visibility": "private"}`,
		`{"name": "b", "os_distro": "fedora", "tags": ["x"], "visibility": "shared"}`,
		`{"name": "c,d", "os_hidden": true}`, `{"name": "e", "visibility": "community", "protected": true}`,
	} {
		if r := n.postImage(memberToken, body); r.code != 201 {
			t.Fatal(string(r.body))
		}
	}
	n.newImage(adminToken, `, "visibility": "public"`) // its name is x
	for query, want := range map[string]string{
		"": "a b e x", "name=a": "a", "name=in:a,b": "a b", `name=in:a,%22c,d%22`: "a", "os_distro=debian": "a", "tag=x": "a b", "tag=x&tag=y": "a",
		"visibility=public": "x", "visibility=community": "e", "visibility=private": "a", "visibility=all": "a b e x", "os_hidden=true": "c,d", "os_hidden=True": "c,d", "protected=true": "e",
		"min_ram_min=512": "a", "min_ram=512": "a", "min_ram_max=100": "b e x", "status=bogus": "", "limit=0": "", "owner=p": "a b e", "created_at=gt:2000-01-01T00:00:00Z": "a b e x",
		"created_at=lt:2000-01-01": "", "deleted=true": "a b e x", "sort=name:asc,status:desc": "a b e x", "sort_key=name&sort_key=size&sort_dir=asc&sort_dir=desc": "a b e x", "limit=99999": "a b e x",
		"name=a;b": "", "name=100%": "", "a=%zz": "", "tag=x;tag=y": "a", "name=in:%61,100%;": "a",
	} {
		if got := strings.Join(imageNames(t, n.get(memberToken, "/v2/images?"+query)), " "); got != want {
			t.Errorf("%s: %q, want %q", query, got, want)
		}
	}
	for _, query := range []string{
		"limit=-1", "limit=x", "marker=x", "marker=5f2e4a8c-0000-4000-8000-00000000dead", "sort_key=color", "sort_key=name&sort_dir=up", "sort=name:up", "sort=name&sort_key=name",
		"sort_key=name&sort_dir=asc&sort_dir=desc", "name=foo:x", "name=in:%22a", "created_at=x", "created_at=about:2000-01-01", "size_min=x", "visibility=x", "member_status=x", "protected=True", "os_hidden=1",
		"tag=" + strings.Repeat("a", 256), "changes-since=2000-01-01", "%ff=1",
	} {
		if r := n.get(memberToken, "/v2/images?"+query); r.code != 400 {
			t.Errorf("%.40s: %d", query, r.code)
		}
	}
	if r := n.get("dan:p:nothing", "/v2/images"); r.code != 403 {
		t.Errorf("without a role: %d", r.code)
	}
	if got := strings.Join(imageNames(t, n.get(otherToken, "/v2/images")), " "); got != "x" {
		t.Errorf("another project sees %q", got)
	}
}

func TestListPagesContainEachImageOnce(t *testing.T) {
	n := newNode(t, nil)
	for i := range 7 {
		n.newImage(memberToken, fmt.Sprintf(`, "n": "%d", "tags": ["a", "b"]`, i))
	}
	seen := map[string]bool{}
	path, pages := "/v2/images?limit=3&tag=a&tag=b&sort_key=name&sort_dir=asc", 0
	for path != "" {
		v := n.get(memberToken, path).decodeJSON(t)
		for _, m := range v["images"].([]any) {
			id := m.(map[string]any)["id"].(string)
			if seen[id] {
				t.Errorf("%s is on two pages", id)
			}
			seen[id] = true
		}
		if first := v["first"].(string); strings.Contains(first, "marker") || !strings.Contains(first, "tag=a&tag=b") {
			t.Errorf("first is %s", first)
		}
		path, _ = v["next"].(string)
		pages++
	}
	if len(seen) != 7 || pages != 3 {
		t.Errorf("%d images on %d pages", len(seen), pages)
	}
}

func TestInternalPropertiesOfGlance(t *testing.T) {
	n := newNode(t, nil)
	id := n.newImage(memberToken, "")
	_, err := n.registry.Update(t.Context(), id, func(m *image.Image) error {
		m.Properties = map[string]string{"os_glance_stage_host": "http://secret", "os_glance_failed_import": ""}
		return nil
	})
	testkit.Must(t, err)
	v := n.get(memberToken, "/v2/images/"+id).decodeJSON(t)
	if v["os_glance_stage_host"] != nil || v["os_glance_failed_import"] != "" {
		t.Errorf("got %v", v)
	}
}

// A list has up to 1,000 records.
func TestRecordWithoutURLSortsNoLocations(t *testing.T) {
	r := &request{server: newNode(t, nil).server}
	m := image.Image{Locations: []image.Location{{URL: "mem://m/a"}, {URL: "mem://m/b"}}}
	// The count includes the background work of the node. The many runs round it down to 0.
	if n := testing.AllocsPerRun(100_000, func() { r.viewOptions(m) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
