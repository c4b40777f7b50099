package api

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

const forwardedImage = "/v2/images/3b72d9d5-fb48-4646-b385-dfbe4f6efa56"

// Without the record, the node can't know whether the image expects a hash.
func TestUploadNeedsRecordFromUpstream(t *testing.T) {
	for _, c := range []struct {
		status int
		record string
		want   int
	}{{200, `{"status": "queued"}`, 204}, {404, "", 204}, {500, "", 502}, {429, "", 502}, {200, `{"status": "qu`, 502}} {
		var uploads atomic.Int32
		n := newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				w.WriteHeader(c.status)
				_, _ = io.WriteString(w, c.record)
				return
			}
			uploads.Add(1)
			w.WriteHeader(http.StatusNoContent)
		})
		resp, body := send(t, n, "PUT", forwardedImage+"/file", strings.NewReader("data"))
		if resp.StatusCode != c.want || (uploads.Load() == 1) != (c.want == 204) {
			t.Errorf("%+v: %s after %d uploads: %s", c, resp.Status, uploads.Load(), body)
		}
	}
}

// The node reads these bodies before it forwards them.
func TestOtherRecordsAndPatchesAreForwardedUnchanged(t *testing.T) {
	n := newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		_, _ = w.Write(b)
	})
	long := `{"a": "` + strings.Repeat("x", 300<<10) + `"}`
	for _, body := range []string{`{ "glimpse_expected_hash": "a", "image_type": "b" }`, `[{"op": 1}]`, "{", long} {
		for method, path := range map[string]string{"POST": "/v2/images", "PATCH": forwardedImage} {
			if resp, got := send(t, n, method, path, strings.NewReader(body)); got != body {
				t.Errorf("%s %.60s: %s %.60s", method, body, resp.Status, got)
			}
		}
	}
}

// Cinder copies the properties of an image to a volume, and from there to the image of this volume.
func TestImageOfVolumeLosesInheritedHash(t *testing.T) {
	n := newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		_, _ = w.Write(b)
	})
	for _, c := range []struct {
		field, serviceToken string
		keepsHash           bool
	}{{"signature_verified", "", false}, {"name", "cinder", false}, {"name", "", true}} {
		body := strings.NewReader(`{"glimpse_expected_hash": "a", "` + c.field + `": "False"}`)
		_, got := send(t, n, "POST", "/v2/images", body, "X-Service-Token", c.serviceToken)
		if strings.Contains(got, "glimpse_expected_hash") != c.keepsHash || !strings.Contains(got, c.field) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
