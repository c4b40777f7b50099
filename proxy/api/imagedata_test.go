package api

import (
	"bufio"
	"bytes"
	"crypto/md5"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

func TestUploadChecksRequestAndActivatesImage(t *testing.T) {
	n := newNode(t, nil)
	data := backendtest.MakeData(200_000)
	for name, c := range map[string]struct {
		extra   string
		data    []byte
		headers []string
		want    int
	}{
		"sized":                {"", data, nil, 204},
		"no bytes":             {"", nil, nil, 204},
		"type with parameters": {"", data, []string{"Content-Type", "application/octet-stream; charset=x"}, 204},
		"another type":         {"", data, []string{"Content-Type", "application/json"}, 415},
		"no type":              {"", data, []string{"Content-Type", ""}, 415},
		"announced right":      {"", data, []string{"X-OpenStack-Image-Size", "200000"}, 204},
		"announced wrong":      {"", data, []string{"X-OpenStack-Image-Size", "200001"}, 400},
		"announced nonsense":   {"", data, []string{"X-OpenStack-Image-Size", "-1"}, 400},
		"a store":              {"", data, []string{"X-Image-Meta-Store", "main"}, 204},
		"unknown store":        {"", data, []string{"X-Image-Meta-Store", "attic"}, 400},
		"wrong disk format":    {`, "disk_format": "qcow2"`, data, nil, 415},
	} {
		t.Run(name, func(t *testing.T) {
			body := `{"container_format": "bare", "disk_format": "raw"}`
			if c.extra != "" {
				body = `{"container_format": "bare"` + c.extra + `}`
			}
			id := n.postImage(memberToken, body).decodeJSON(t)["id"].(string)
			r := n.upload(memberToken, id, c.data, c.headers...)
			if r.code != c.want {
				t.Fatalf("got %d %s", r.code, r.body)
			}
			v := n.get(memberToken, "/v2/images/"+id).decodeJSON(t)
			if c.want != 204 {
				if v["status"] != "queued" {
					t.Errorf("status %v", v["status"])
				}
				return
			}
			sum := md5.Sum(c.data)
			if v["status"] != "active" || v["size"] != float64(len(c.data)) || v["checksum"] != hex.EncodeToString(sum[:]) {
				t.Errorf("got %v", v)
			}
			if r := n.upload(memberToken, id, c.data); r.code != 409 {
				t.Errorf("second upload: %d", r.code)
			}
		})
	}
	bare := n.postImage(memberToken, `{}`).decodeJSON(t)["id"].(string)
	for _, c := range []struct {
		token, id string
		want      int
	}{{memberToken, bare, 400}, {otherToken, bare, 404}, {readerToken, bare, 403}, {"", bare, 401}, {memberToken, "nope", 404}} {
		if r := n.upload(c.token, c.id, data); r.code != c.want {
			t.Errorf("%s by %q: %d, want %d", c.id, c.token, r.code, c.want)
		}
	}
}

func TestChunkedUpload(t *testing.T) {
	n := newNode(t, nil)
	data := backendtest.MakeData(300_000)
	for announced, want := range map[string]int{"": 204, "300000": 204, "299999": 400} {
		id := n.newImage(memberToken, "")
		r, err := http.NewRequestWithContext(t.Context(), "PUT", "http://"+n.addr+"/v2/images/"+id+"/file", io.MultiReader(bytes.NewReader(data))) // net/http does not know the length of a MultiReader and sends chunks
		testkit.Must(t, err)
		r.Header.Set("X-Auth-Token", memberToken)
		r.Header.Set("Content-Type", "application/octet-stream")
		if announced != "" {
			r.Header.Set("X-OpenStack-Image-Size", announced)
		}
		resp, err := http.DefaultClient.Do(r)
		testkit.Must(t, err)
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("announced %q: %d", announced, resp.StatusCode)
		}
		if want == 204 {
			if r := n.get(memberToken, "/v2/images/"+id+"/file"); !bytes.Equal(r.body, data) {
				t.Error("the downloaded data is wrong")
			}
		}
	}
}

func TestDownloadSupportsRangesAndConditions(t *testing.T) {
	n := newNode(t, nil)
	data := backendtest.MakeData(300_000)
	id := n.newActiveImage(memberToken, "", data)
	path := "/v2/images/" + id + "/file"
	v := n.get(memberToken, "/v2/images/"+id).decodeJSON(t)
	etag := `"` + v["os_hash_value"].(string) + `"`
	r := n.get(memberToken, path)
	for name, want := range map[string]string{
		"Content-Length": "300000", "Content-Type": "application/octet-stream", "Accept-Ranges": "bytes", "Content-Md5": v["checksum"].(string), "Etag": etag,
	} {
		if got := r.header.Get(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if r.code != 200 || !bytes.Equal(r.body, data) {
		t.Errorf("%d, %d bytes", r.code, len(r.body))
	}
	for _, c := range []struct {
		header, value string
		code          int
		from, to      int
	}{
		{"Range", "bytes=0-0", 206, 0, 1},
		{"Range", "bytes=100-199999", 206, 100, 200_000},
		{"Range", "bytes=65535-65536", 206, 65535, 65537},
		{"Range", "bytes=299999-400000", 206, 299_999, 300_000},
		{"Range", "bytes=100-", 206, 100, 300_000},
		{"Range", "bytes=-5", 206, 299_995, 300_000},
		{"Range", "bytes=-500000", 206, 0, 300_000},
		{"Range", "bytes=-0", 206, 0, 300_000},
		{"Content-Range", "bytes 0-4/*", 206, 0, 5},
		{"Range", "bytes=300000-", 416, 0, 0},
		{"Range", "bytes=5-2", 416, 0, 0},
		{"Range", "bytes=", 416, 0, 0},
		{"Range", "bytes=a-b", 416, 0, 0},
		{"Range", "bytes=1-+2", 416, 0, 0},
		{"Range", "lines=0-1", 416, 0, 0},
		{"Range", "nonsense", 416, 0, 0},
		{"Range", "bytes=99999999999999999999-", 416, 0, 0},
		{"Range", "bytes=0-1,3-4", 400, 0, 0},
		{"Content-Range", "bytes */5", 416, 0, 0},
		{"Content-Range", "nonsense", 416, 0, 0},
		{"If-None-Match", etag, 304, 0, 0},
		{"If-None-Match", `W/` + etag + `, "x"`, 304, 0, 0},
		{"If-None-Match", `*`, 304, 0, 0},
		{"If-None-Match", `"x"`, 200, 0, 300_000},
		{"If-Match", etag, 200, 0, 300_000},
		{"If-Match", `"x"`, 412, 0, 0},
	} {
		r := n.get(memberToken, path, c.header, c.value)
		if r.code != c.code {
			t.Errorf("%s: %s: %d, want %d", c.header, c.value, r.code, c.code)
			continue
		}
		switch c.code {
		case 200, 206:
			if !bytes.Equal(r.body, data[c.from:c.to]) {
				t.Errorf("%s: %s: the %d bytes are wrong", c.header, c.value, len(r.body))
			}
			want := fmt.Sprintf("bytes %d-%d/300000", c.from, c.to-1)
			if got := r.header.Get("Content-Range"); c.code == 206 && got != want {
				t.Errorf("%s: %s: Content-Range %q", c.header, c.value, got)
			}
			if r.header.Get("Content-Md5") == "" {
				t.Errorf("%s: no Content-MD5", c.value)
			}
		case 304:
			if len(r.body) > 0 || r.header.Get("Etag") != etag {
				t.Errorf("304 with %d bytes", len(r.body))
			}
		}
	}
	for tag, want := range map[string]int{etag: 206, `"x"`: 200, "W/" + etag: 200, "Mon, 23 Nov 2026 00:00:00 GMT": 200} {
		if r := n.get(memberToken, path, "Range", "bytes=0-9", "If-Range", tag); r.code != want {
			t.Errorf("If-Range %.20s: %d, want %d", tag, r.code, want)
		}
	}
}

func TestHeadReturnsHeadersOfGet(t *testing.T) {
	n := newNode(t, nil)
	id := n.newActiveImage(memberToken, "", backendtest.MakeData(100_000))
	path := "/v2/images/" + id + "/file"
	r := n.request(memberToken, "HEAD", path, "")
	if r.code != 200 || r.header.Get("Content-Length") != "100000" || len(r.body) > 0 || r.header.Get("Etag") == "" {
		t.Errorf("%d %v", r.code, r.header)
	}
	if r := n.request(memberToken, "HEAD", path, "", "Range", "bytes=0-9"); r.code != 206 || r.header.Get("Content-Length") != "10" {
		t.Errorf("%d %v", r.code, r.header)
	}
	for path, want := range map[string]int{"/v2/images/" + id: 405, "/v2/images": 405, "/v2/images/" + n.newImage(memberToken, "") + "/file": 204} {
		if r := n.request(memberToken, "HEAD", path, ""); r.code != want {
			t.Errorf("%s: %d, want %d", path, r.code, want)
		}
	}
}

func TestDownloadOfImageWithoutData(t *testing.T) {
	n := newNode(t, nil)
	queued, empty := n.newImage(memberToken, ""), n.newActiveImage(memberToken, "", nil)
	for _, c := range []struct {
		id      string
		headers []string
		want    int
	}{
		{queued, nil, 204}, {queued, []string{"Range", "bytes=0-1"}, 204}, {empty, nil, 200}, {empty, []string{"Range", "bytes=0-1048575"}, 200}, {empty, []string{"Range", "bytes=-1"}, 200},
	} {
		if r := n.get(memberToken, "/v2/images/"+c.id+"/file", c.headers...); r.code != c.want || r.code < 300 && len(r.body) > 0 {
			t.Errorf("%s %v: %d", c.id, c.headers, r.code)
		}
	}
	other := n.newActiveImage(memberToken, "", []byte("y"))
	testkit.Must(t, n.store.Delete(t.Context(), n.imageLocator(other)))
	if r := n.get(memberToken, "/v2/images/"+other+"/file"); r.code != 200 || string(r.body) != "y" {
		t.Errorf("cached data is not served: %d", r.code)
	}
}

// Clients treat 204 as an empty image, and Nova would boot from an empty disk.
func TestDownloadOfLostDataGets503(t *testing.T) {
	n := newNode(t, nil)
	for name, pinned := range map[string]bool{"never read": false, "read before": true} {
		t.Run(name, func(t *testing.T) {
			id := n.newImage(memberToken, "")
			_, err := n.registry.Update(t.Context(), id, func(m *image.Image) error {
				size := int64(1000)
				m.Status, m.Size = image.Active, &size
				m.Locations = []image.Location{{URL: secret.Text("mem://m/" + id), Metadata: map[string]string{"store": "main"}, Status: "active"}}
				return nil
			})
			testkit.Must(t, err)
			path := "/v2/images/" + id + "/file"
			if pinned {
				n.store.Replace(id, make([]byte, 1000))
				if r := n.request(memberToken, "HEAD", path, ""); r.code != 200 {
					t.Fatalf("HEAD: %d", r.code)
				}
				testkit.Must(t, n.store.Delete(t.Context(), backends.NewLocator("mem://m/"+id)))
			}
			for name, headers := range map[string][]string{"whole": nil, "range": {"Range", "bytes=5-9"}, "rest": {"Range", "bytes=0-"}} {
				if r := n.get(memberToken, path, headers...); r.code != 503 || r.header.Get("Retry-After") == "" || r.header.Get("Accept-Ranges")+r.header.Get("Content-Range") != "" {
					t.Errorf("%s: %d %v %s", name, r.code, r.header, r.body)
				}
			}
		})
	}
}

// sendRaw opens a connection and sends text.
func (n *node) sendRaw(text string) (net.Conn, *bufio.Reader) {
	n.t.Helper()
	c, err := net.Dial("tcp", n.addr)
	testkit.Must(n.t, err)
	n.t.Cleanup(func() { c.Close() })
	testkit.Must(n.t, c.SetDeadline(time.Now().Add(testkit.WaitLimit)))
	_, err = io.WriteString(c, text)
	testkit.Must(n.t, err)
	return c, bufio.NewReader(c)
}

func readResponse(t *testing.T, r *bufio.Reader) response {
	t.Helper()
	resp, err := http.ReadResponse(r, nil)
	testkit.Must(t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	testkit.Must(t, err)
	return response{resp.StatusCode, resp.Header, b}
}

func formatRequest(method, path, token string, headers ...string) string {
	return method + " " + path + " HTTP/1.1\r\nHost: x\r\nX-Auth-Token: " + token + "\r\n" + strings.Join(append(headers, ""), "\r\n") + "\r\n"
}

// An upload that is not permitted, or to an image that is not queued, is refused before the
// client sends the body.
func TestExpectContinueIsRefusedBeforeBody(t *testing.T) {
	n := newNode(t, nil)
	id, active := n.newImage(memberToken, ""), n.newActiveImage(memberToken, "", []byte("x"))
	put := func(id, token, kind string) string {
		return formatRequest("PUT", "/v2/images/"+id+"/file", token, "Content-Type: "+kind, "Content-Length: 100000000", "Expect: 100-continue")
	}
	for _, c := range []struct {
		text string
		want int
	}{
		{put(active, memberToken, "application/octet-stream"), 409}, {put(id, otherToken, "application/octet-stream"), 404}, {put(id, "", "application/octet-stream"), 401}, {put(id, memberToken, "text/plain"), 415},
	} {
		_, r := n.sendRaw(c.text)
		if got := readResponse(t, r); got.code != c.want || got.header.Get("X-Openstack-Request-Id") == "" {
			t.Errorf("%d, want %d", got.code, c.want)
		}
	}
	c, r := n.sendRaw(formatRequest("PUT", "/v2/images/"+id+"/file", memberToken, "Content-Type: application/octet-stream", "Content-Length: 5", "Expect: 100-continue"))
	line, err := r.ReadString('\n')
	if err != nil || !strings.Contains(line, "100 Continue") {
		t.Fatalf("%q %v", line, err)
	}
	_, err = r.ReadString('\n')
	testkit.Must(t, err)
	_, err = io.WriteString(c, "hello")
	testkit.Must(t, err)
	if got := readResponse(t, r); got.code != 204 {
		t.Errorf("%d %s", got.code, got.body)
	}
}
