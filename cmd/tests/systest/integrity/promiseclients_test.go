package integrity

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/klauspost/compress/zstd"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/tests/systest/nodetest"
)

// promisedClient reads an image. It returns errOtherBytes if it has finished with a wrong result.
type promisedClient struct {
	name string
	read func(v visit) error
}

// visit is one run of a client.
type visit struct {
	ctx   context.Context
	cloud *promiseCloud
	image *promisedImage
	draw  *rand.Rand
}

var promisedClients = []promisedClient{
	{"download", func(v visit) error {
		return v.download("/v2/images/"+v.image.id+"/file", v.image.file, nil)
	}},
	{"compressed", func(v visit) error {
		coding := []string{"zstd", "gzip"}[v.draw.IntN(2)]
		header := http.Header{"User-Agent": {"python-glanceclient"}, "Accept-Encoding": {coding}}
		return v.download("/v2/images/"+v.image.id+"/file", v.image.file, header)
	}},
	{"raw disk", func(v visit) error {
		return v.download("/glimpse/v1/images/"+v.image.id+"/raw", v.image.disk, nil)
	}},
	{"link", visit.downloadLink},
	{"pull", visit.pull},
	{"blocks", visit.readBlocks},
}

func (v visit) drawEntry() string {
	return v.cloud.entries[v.draw.IntN(len(v.cloud.entries))].URL("")
}

// download acts like wget: after a cut, it keeps its bytes, and asks any node for the rest. Half of the downloads also
// lose their first connection.
func (v visit) download(path string, want []byte, header http.Header) (err error) {
	got, limit := new(bytes.Buffer), 1+v.draw.Int64N(2*int64(len(want)))
	var starts []int
	for range 4 {
		starts = append(starts, got.Len())
		err = v.continueDownload(got, v.drawEntry()+path, header, limit)
		if err == nil {
			return compareResult(got.Bytes(), want, fmt.Sprint("after requests from ", starts))
		}
		limit = 2 * int64(len(want))
	}
	return err
}

// continueDownload appends at most limit bytes.
func (v visit) continueDownload(got *bytes.Buffer, url string, header http.Header, limit int64) error {
	r, err := http.NewRequestWithContext(v.ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	if header != nil {
		r.Header = header.Clone()
	}
	if got.Len() > 0 {
		r.Header.Set("Range", fmt.Sprintf("bytes=%d-", got.Len()))
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		got.Reset()
	} else if resp.StatusCode != http.StatusPartialContent {
		return errors.New(resp.Status)
	}
	var body io.Reader = resp.Body
	switch resp.Header.Get("Content-Encoding") {
	case "zstd":
		body, err = zstd.NewReader(body, zstd.WithDecoderConcurrency(1))
	case "gzip":
		body, err = gzip.NewReader(body)
	}
	if err != nil {
		return err
	}
	n, err := io.Copy(got, io.LimitReader(body, limit))
	if err == nil && n == limit {
		return errors.New("the client has lost its connection")
	}
	if err == nil { // the decoder of zstd takes a cut before its first byte for an empty stream
		_, err = io.Copy(io.Discard, resp.Body)
	}
	return err
}

func (v visit) downloadLink() error {
	var answer bytes.Buffer
	var link struct {
		URL string `json:"temp_url"`
	}
	question := v.cloud.backend.URL("/glimpse/v1/images/" + v.image.id + "/link")
	err := v.continueDownload(&answer, question, nil, 1<<20)
	if err := errors.Join(err, json.Unmarshal(answer.Bytes(), &link)); err != nil {
		return err
	}
	_, path, _ := strings.Cut(strings.TrimPrefix(link.URL, "http://"), "/")
	return v.download("/"+path, v.image.file, nil)
}

func (v visit) pull() error {
	file := filepath.Join(v.cloud.folder, v.image.id)
	defer os.Remove(file)
	args, want := []string{"pull", v.image.id, file, "--give-up", "1s"}, v.image.file
	if v.draw.IntN(3) > 0 {
		args, want = append(args, "--raw"), v.image.disk
	}
	out, err := nodetest.CommandRunner{T: v.cloud.t, Endpoint: v.drawEntry()}.Command(v.ctx, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	got, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return compareResult(got, want, fmt.Sprint(args))
}

// readBlocks reads the disk in a random order. A guest uses each block at once, so each one counts as a result.
func (v visit) readBlocks() error {
	base, disk := v.drawEntry(), imageapi.Disk{ImageID: v.image.id, Size: int64(len(v.image.disk))}
	s, err := imageapi.Open(v.ctx, imageapi.Login{Endpoint: base, Token: "t"})
	if err != nil {
		return err
	}
	var blocks []uint32
	for _, block := range v.draw.Perm(len(v.image.disk) / imageapi.BlockSize) {
		blocks = append(blocks, uint32(block))
	}
	compare := func(n uint32, got []byte, _ [32]byte) error {
		return compareResult(got, v.image.disk[n*imageapi.BlockSize:][:imageapi.BlockSize], fmt.Sprint("in block ", n))
	}
	return s.ReadBlocks(v.ctx, base, disk, blocks, testkit.WaitLimit, compare)
}
