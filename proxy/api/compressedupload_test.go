package api

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/sending/compression"
	"glimpse/registry/image"

	"github.com/klauspost/compress/zstd"
)

// zstdFrame compresses data to one standard zstd frame.
func zstdFrame(data []byte, options ...zstd.EOption) string {
	e, _ := zstd.NewWriter(nil, append(options, zstd.WithEncoderConcurrency(1), zstd.WithZeroFrames(true))...)
	return string(e.EncodeAll(data, nil))
}

func (n *node) uploadZstd(token, id, body string, headers ...string) response {
	headers = append(headers, "Content-Type", "application/octet-stream")
	return n.request(token, "PUT", ownImagesPath+id+"/file.zst", body, headers...)
}

func (n *node) checkStatus(what, id string, want image.Status) {
	n.t.Helper()
	if m, err := n.registry.Get(n.t.Context(), id); err != nil || m.Status != want {
		n.t.Errorf("%s: the image is %s, want %s; %v", what, m.Status, want, err)
	}
}

func TestCompressedUploadStoresDecodedData(t *testing.T) {
	n := newNode(t, nil)
	data := slices.Concat(make([]byte, 1<<20), testkit.Bytes(1000))
	for _, headers := range [][]string{nil, {imageSizeHeader, strconv.Itoa(len(data))}} {
		id := n.newImage(memberToken, "")
		r := n.uploadZstd(memberToken, id, zstdFrame(data[:5])+zstdFrame(data[5:]), headers...)
		if got := n.get(memberToken, "/v2/images/"+id+"/file"); r.code != 204 || !bytes.Equal(got.body, data) {
			t.Errorf("%v: %d %s, %d bytes stored", headers, r.code, r.body, len(got.body))
		}
	}
	if got := n.server.ReceivedBytes(); got != 2*int64(len(data)) {
		t.Errorf("the limits of the rate have seen %d bytes", got)
	}
}

// damagedBodies returns bodies for an image with this data.
func damagedBodies(data []byte) map[string]string {
	good := zstdFrame(data)
	flipped := []byte(good)
	flipped[len(flipped)-100] ^= 1
	large := make([]byte, 4<<20)
	bodies := map[string]string{
		"plain": string(data), "flipped": string(flipped), "garbage at the end": good + "garbage",
		"no checksum":  zstdFrame(data, zstd.WithEncoderCRC(false)),
		"large window": zstdFrame(large, zstd.WithWindowSize(4<<20), zstd.WithSingleSegment(false)),
		"one segment":  zstdFrame(large, zstd.WithSingleSegment(true)),
	}
	for _, n := range []int{1, 4, 5, 6, 7, 9, 10, len(good) / 2, len(good) - 5, len(good) - 4, len(good) - 1} {
		bodies[fmt.Sprint("cut at ", n)] = good[:n]
	}
	return bodies
}

func TestDamagedCompressedUploadActivatesNothing(t *testing.T) {
	n := newNode(t, nil)
	id, data := n.newImage(memberToken, ""), testkit.Bytes(1000)
	refuse := func(name, body string, headers ...string) {
		if r := n.uploadZstd(memberToken, id, body, headers...); r.code != 400 {
			t.Fatalf("%s %v: %d %s", name, headers, r.code, r.body)
		}
		n.checkStatus(name, id, image.Queued)
	}
	for name, body := range damagedBodies(data) {
		refuse(name, body)
		refuse(name, body, imageSizeHeader, "1000")
	}
	refuse("empty", "")
	refuse("too long", zstdFrame(data), imageSizeHeader, "999")
	refuse("too short", zstdFrame(data), imageSizeHeader, "1001")
	// A request without a length has no body, so no decoder sees it.
	path := ownImagesPath + id + "/file.zst"
	_, answer := n.sendRaw(formatRequest("PUT", path, memberToken, "Content-Type: application/octet-stream"))
	if r := readResponse(t, answer); r.code != 400 {
		t.Errorf("no body: %d %s", r.code, r.body)
	}
	n.checkStatus("no body", id, image.Queued)
}

func TestSizeLimitCountsDecodedBytes(t *testing.T) {
	n := newNode(t, func(c *Config) { c.Limits.SizeCap = 1000 })
	for size, want := range map[int]int{1000: 204, 1001: 413} {
		id := n.newImage(memberToken, "")
		r := n.uploadZstd(memberToken, id, zstdFrame(make([]byte, size)), imageSizeHeader, strconv.Itoa(size))
		if r.code != want {
			t.Errorf("%d bytes: %d %s", size, r.code, r.body)
		}
	}
}

func TestNodeInFrontForwardsOnlyCorrectDecodedData(t *testing.T) {
	var mu sync.Mutex
	var complete []string
	n := newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			fmt.Fprint(w, `{"status": "queued"}`)
		} else if b, err := io.ReadAll(r.Body); err == nil {
			mu.Lock()
			defer mu.Unlock()
			complete = append(complete, fmt.Sprint(r.URL.Path, " ", r.ContentLength, r.Header["Content-Encoding"], len(b)))
			w.WriteHeader(http.StatusNoContent)
		}
	})
	data := testkit.Bytes(1000)
	path := strings.Replace(forwardedImage, "/v2/", "/glimpse/v1/", 1)
	put := func(part, body string, want int, headers ...string) {
		t.Helper()
		if resp, text := send(t, n, "PUT", path+part, strings.NewReader(body), headers...); resp.StatusCode != want {
			t.Errorf("%q %v: %s %s", body[:min(8, len(body))], headers, resp.Status, text)
		}
	}
	for _, body := range damagedBodies(data) {
		put("/file.zst", body, 400)
		put("/file.zst", body, 400, imageSizeHeader, "1000")
	}
	put("/file.zst", zstdFrame(data), 400, imageSizeHeader, "999")
	put("/file.zst", zstdFrame(data), 401, "X-Auth-Token", "invalid")
	put("/file.zst", zstdFrame(data), 204, imageSizeHeader, "1000", "Content-Encoding", "zstd")
	put("/stage.zst", zstdFrame(data), 204)
	mu.Lock()
	defer mu.Unlock()
	want := []string{forwardedImage + "/file 1000 [] 1000", forwardedImage + "/stage -1 [] 1000"}
	if !slices.Equal(complete, want) {
		t.Errorf("the upstream service has received %q", complete)
	}
}

func TestCompressedPartsHaveTheirDecodedSize(t *testing.T) {
	n, id, data := newPartedNode(t, testkit.WaitLimit)
	send := func(i int, part []byte) int {
		size := min(testPartSize, len(data)-i*testPartSize)
		return n.request(memberToken, "PUT", partPath(id, i), zstdFrame(part), "Content-Encoding", "zstd",
			"Content-Type", "application/octet-stream", uploadKeyHeader, "key",
			"X-Glimpse-Image-Size", strconv.Itoa(len(data)), imageSizeHeader, strconv.Itoa(size)).code
	}
	first := make(chan int, 1)
	go func() { first <- send(0, data[:testPartSize]) }()
	n.waitForPart(id, 0)
	codes := []int{send(1, data[:testPartSize+1]), send(1, data[:testPartSize-1])}
	for i, part := range slices.Collect(slices.Chunk(data[testPartSize:], testPartSize)) {
		codes = append(codes, send(i+1, part))
	}
	if codes = append(codes, <-first); !slices.Equal(codes, append([]int{400, 400}, slices.Repeat([]int{204}, 11)...)) {
		t.Errorf("got %v", codes)
	}
	if r := n.get(memberToken, "/v2/images/"+id+"/file"); !bytes.Equal(r.body, data) {
		t.Errorf("download: %d, %d bytes", r.code, len(r.body))
	}
}

func TestCompressedUploadsHaveLimitedMemory(t *testing.T) {
	n := newNode(t, nil)
	all, id := n.server.cfg.Uploads, n.newImage(memberToken, "")
	var last *compression.Upload
	for i := range 32 {
		last = all.Begin(compression.UploadID{}, strconv.Itoa(i))
	}
	if r := n.uploadZstd(memberToken, id, zstdFrame([]byte("data"))); r.code != 429 {
		t.Errorf("upload 33: %d %s", r.code, r.body)
	}
	all.End(last)
	for range 2 {
		if r := n.uploadZstd(memberToken, n.newImage(memberToken, ""), zstdFrame([]byte("data"))); r.code != 204 {
			t.Errorf("upload 32: %d %s", r.code, r.body)
		}
	}
}

// uploadPeers has a node that never answers, and the node "a".
type uploadPeers struct{ a *compression.Uploads }

func (uploadPeers) Others() []string { return []string{"silent", "a"} }

func (p uploadPeers) Ask(ctx context.Context, node string, question []byte) ([]byte, error) {
	if node == "a" {
		return p.a.Answer(ctx, question)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestOnlyTheUploaderSeesProgress(t *testing.T) {
	a := newNode(t, func(c *Config) { c.NodeID = "a" })
	b := newNode(t, func(c *Config) { c.Uploads = compression.NewUploads("b", uploadPeers{a.server.cfg.Uploads}) })
	start, end := zstdFrame(make([]byte, 5000)), zstdFrame([]byte("end"))
	conn, answer := a.sendRaw(formatRequest("PUT", ownImagesPath+a.newImage(memberToken, "")+"/file.zst", memberToken,
		"Content-Type: application/octet-stream", uploadKeyHeader+": k", fmt.Sprint("Content-Length: ", len(start+end))) +
		start)
	for _, n := range []*node{a, b} {
		testkit.Eventually(t, func() (bool, string) {
			r := n.get(memberToken, "/glimpse/v1/uploads/k")
			got := strings.TrimSpace(strings.ReplaceAll(string(r.body), " ", ""))
			return got == `{"node":"a","received":5000}`, got
		})
		for token, key := range map[string]string{adminToken: "k", readerToken: "k", memberToken: "other"} {
			if r := n.get(token, "/glimpse/v1/uploads/"+key+"?node=a"); r.code != 204 {
				t.Errorf("%s with the key %s: %d %s", token, key, r.code, r.body)
			}
		}
	}
	_, err := io.WriteString(conn, end)
	testkit.Must(t, err)
	if r := readResponse(t, answer); r.code != 204 {
		t.Errorf("upload: %d %s", r.code, r.body)
	}
	if r := a.get(memberToken, "/glimpse/v1/uploads/k"); r.code != 204 {
		t.Errorf("after the upload: %d %s", r.code, r.body)
	}
}
