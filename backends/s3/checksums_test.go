package s3

import (
	"bytes"
	"crypto/md5"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// pickyServer stands for the servers that differ from versitygw in their checksums.
type pickyServer struct {
	needs        string // a part needs this word in its form
	knowsCRC32   bool
	refusesCRC32 string // "begin", "part" or "end"

	mu    sync.Mutex
	forms []string // of all parts, with a "!" after the refused ones
}

func (p *pickyServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	switch {
	case p.refusesCRC32 == "begin" && r.Header.Get("X-Amz-Checksum-Algorithm") != "":
		answerStatus(400, "InvalidArgument")(w, r)
	case p.refusesCRC32 == "end" && r.Method == http.MethodPost && bytes.Contains(body, []byte("Checksum")):
		answerStatus(400, "MalformedXML")(w, r)
	case r.Method == http.MethodPost && r.URL.Query().Has("uploadId"):
		answerObject(200, []byte("<CompleteMultipartUploadResult/>"))(w, r)
	case !beginsUpload(w, r):
		p.servePart(w, r, body)
	}
}

func (p *pickyServer) servePart(w http.ResponseWriter, r *http.Request, body []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	crc, sum, form := r.Header.Get("X-Amz-Checksum-Crc32"), md5.Sum(body), "plain"
	if r.Header.Get("X-Amz-Content-Sha256") != "UNSIGNED-PAYLOAD" {
		form = "signed"
	}
	if crc != "" {
		form += "+crc"
	}
	if r.Header.Get("Content-Md5") == base64.StdEncoding.EncodeToString(sum[:]) {
		form += "+md5"
	}
	switch {
	case crc != "" && p.refusesCRC32 == "part":
		form += "!"
		answerStatus(501, "NotImplemented")(w, r)
	case !strings.Contains(form, p.needs):
		form += "!"
		answerStatus(400, "InvalidRequest")(w, r)
	case p.knowsCRC32:
		answerObject(200, nil, "X-Amz-Checksum-Crc32", crc)(w, r)
	default:
		answerObject(200, nil)(w, r)
	}
	p.forms = append(p.forms, form)
}

// Each case has three uploads of one part. The last one shows that the store has learned.
func TestPartsGetChecksumThatServerWants(t *testing.T) {
	cert, key := testenv.Certificate(t)
	pair, err := tls.LoadX509KeyPair(cert, key)
	testkit.Must(t, err)
	for _, c := range []struct {
		name   string
		https  bool
		server *pickyServer
		want   string
	}{
		{"TLS", true, &pickyServer{knowsCRC32: true}, "plain plain plain"},
		{"TLS, no checksums", true, &pickyServer{refusesCRC32: "begin"}, "plain plain plain"},
		{"TLS, lock", true, &pickyServer{needs: "+", knowsCRC32: true}, "plain! plain+md5 plain+crc plain+crc"},
		{
			"TLS, lock, CRC32 ignored", true, &pickyServer{needs: "md5"},
			"plain! plain+md5 plain+crc! plain+md5 plain+md5",
		},
		{
			"TLS, lock, announcement refused", true, &pickyServer{needs: "+", refusesCRC32: "begin"},
			"plain! plain+md5 plain+md5 plain+md5",
		},
		{
			"TLS, lock, CRC32 refused", true, &pickyServer{needs: "+", refusesCRC32: "part"},
			"plain! plain+md5 plain+crc! plain+md5 plain+md5",
		},
		{"lock", false, &pickyServer{needs: "+", knowsCRC32: true}, "plain+crc plain+crc plain+crc"},
		{
			"lock, CRC32 ignored", false, &pickyServer{needs: "md5"},
			"plain+crc! signed+crc! signed! signed+md5 signed+md5 signed+md5",
		},
		{
			"CRC32 refused at the end", false, &pickyServer{knowsCRC32: true, refusesCRC32: "end"},
			"plain+crc plain+crc plain+crc",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			srv := httptest.NewUnstartedServer(c.server)
			if srv.TLS = (&tls.Config{Certificates: []tls.Certificate{pair}}); c.https {
				srv.StartTLS()
			} else {
				srv.Start()
			}
			t.Cleanup(srv.Close)
			k := config(srv.URL, "AK", "SK")
			k.CAFile, k.Timeout = cert, testkit.WaitLimit
			s := openStore(t, k)
			for i := range 3 {
				backendtest.PutObject(t, s, fmt.Sprint(i), backendtest.MakeData(1000), -1)
			}
			c.server.mu.Lock()
			defer c.server.mu.Unlock()
			if !slices.Equal(c.server.forms, strings.Fields(c.want)) {
				t.Errorf("got %v, want %s", c.server.forms, c.want)
			}
		})
	}
}
