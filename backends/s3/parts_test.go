package s3

import (
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"testing"

	"glimpse/bench/testkit"
)

// beginsUpload reads a request, and answers it if it comes before the parts of an upload.
func beginsUpload(w http.ResponseWriter, r *http.Request) bool {
	_, _ = io.Copy(io.Discard, r.Body)
	switch r.Method {
	case http.MethodHead:
		w.WriteHeader(http.StatusNotFound)
	case http.MethodPost:
		answerObject(200, []byte("<InitiateMultipartUploadResult><UploadId>i</UploadId></InitiateMultipartUploadResult>"))(w, r)
	default:
		return false
	}
	return true
}

// Some servers ignore checksums or refuse parts that are not signed. The signature then protects
// the part, and all later ones.
func TestPartsAreSignedForServersWithoutChecksums(t *testing.T) {
	for name, refuses := range map[string]bool{"ignores checksums": false, "refuses": true} {
		t.Run(name, func(t *testing.T) {
			var signed, unsigned atomic.Int64
			s, _ := startFaultyServer(t, func(w http.ResponseWriter, r *http.Request) {
				switch {
				case beginsUpload(w, r):
				case r.Header.Get("X-Amz-Content-Sha256") != "UNSIGNED-PAYLOAD":
					signed.Add(1)
					answerObject(200, nil)(w, r)
				default:
					unsigned.Add(1)
					if refuses {
						answerStatus(400, "XAmzContentSHA256Mismatch")(w, r)
						return
					}
					answerObject(200, nil)(w, r)
				}
			})
			w := createObject(t, t.Context(), s, "k", -1)
			for range 2 {
				testkit.Must(t, w.StartPart(make([]byte, MinPart))())
			}
			if signed.Load() != 2 || unsigned.Load() != 1 {
				t.Errorf("%d parts were signed, %d were not", signed.Load(), unsigned.Load())
			}
		})
	}
}

// A slow server needs seconds for the repeated part. The parts that begin meanwhile must not travel twice too.
func TestNextPartIsSignedWhileUnconfirmedPartIsRepeated(t *testing.T) {
	var unsigned atomic.Int64
	repeating, done := make(chan struct{}), make(chan struct{})
	s, _ := startFaultyServer(t, func(w http.ResponseWriter, r *http.Request) {
		if beginsUpload(w, r) {
			return
		}
		if r.Header.Get("X-Amz-Content-Sha256") == "UNSIGNED-PAYLOAD" {
			unsigned.Add(1)
		} else if r.URL.Query().Get("partNumber") == "1" {
			close(repeating)
			<-done
		}
		answerObject(200, nil)(w, r)
	})
	w := createObject(t, t.Context(), s, "k", -1)
	first := w.StartPart(make([]byte, MinPart))
	<-repeating
	err := w.StartPart(make([]byte, MinPart))()
	close(done)
	if err = errors.Join(err, first()); err != nil || unsigned.Load() != 1 {
		t.Errorf("%d parts were not signed: %v", unsigned.Load(), err)
	}
}

// Some servers refuse the headers for checksums instead of ignoring them.
func TestChecksumsAreOmittedForServersThatRefuseThem(t *testing.T) {
	for _, header := range []string{"X-Amz-Checksum-Algorithm", "X-Amz-Checksum-Crc32"} {
		t.Run(header, func(t *testing.T) {
			var refused, unsigned atomic.Int64
			s, _ := startFaultyServer(t, func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.Header.Get(header) != "":
					_, _ = io.Copy(io.Discard, r.Body)
					refused.Add(1)
					answerStatus(501, "NotImplemented")(w, r)
				case beginsUpload(w, r):
				default:
					if r.Header.Get("X-Amz-Content-Sha256") == "UNSIGNED-PAYLOAD" && r.Header.Get("X-Amz-Checksum-Crc32") == "" {
						unsigned.Add(1)
					}
					answerObject(200, nil)(w, r)
				}
			})
			for _, key := range []string{"a", "b"} {
				w := createObject(t, t.Context(), s, key, -1)
				for range 2 {
					testkit.Must(t, w.StartPart(make([]byte, MinPart))())
				}
			}
			if refused.Load() == 0 || refused.Load() > 2 || unsigned.Load() != 0 {
				t.Errorf("%d requests were refused, %d parts had neither checksum nor signature", refused.Load(), unsigned.Load())
			}
		})
	}
}
