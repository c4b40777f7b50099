package push

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/images/origin/origintest"
)

// The service checks nothing, like a Glance.
func TestPushDeletesPartOfDiskThatServiceAccepts(t *testing.T) {
	// The first table of this file comes last, so a stream can't show the table with the first cluster.
	whole := origintest.MakeQcow2([]byte(strings.Repeat("disk", 50_000)))
	be := binary.BigEndian
	first := whole[be.Uint64(whole[40:]):]
	whole = slices.Concat(whole, make([]byte, 2<<20), first)
	be.PutUint64(whole[40:], uint64(len(whole)-len(first)))
	far := slices.Clone(whole)
	be.PutUint64(far[uint32(be.Uint64(far[be.Uint64(far[40:]):])):], 1<<30)
	for name, file := range map[string][]byte{"whole": whole, "half": whole[:len(whole)/2], "far": far} {
		for _, way := range []string{"pipe", "URL", "URL without ranges"} {
			s := newImportService(t, "success")
			s.show = func(w http.ResponseWriter, r *http.Request, _ int) bool {
				const record = `{"id": %q, "status": "active", "size": %d, "disk_format": "qcow2"}`
				fmt.Fprintf(w, record, r.PathValue("id"), len(file))
				return true
			}
			next := s.Config.Handler
			s.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method != "GET" || !strings.HasSuffix(r.URL.Path, "/file") {
					next.ServeHTTP(w, r)
					return
				}
				if way == "URL without ranges" {
					r.Header.Del("Range")
				}
				http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(file))
			})
			r := Request{Config: s.newPush(t, file, true), BeginStep: func(string, int64) {}}
			r.Attributes = map[string]any{"disk_format": "qcow2", "container_format": "bare"}
			if way != "pipe" {
				r.URL, r.Stream = s.URL+"/a.qcow2", nil
			}
			result, err := r.Do(t.Context())
			if name == "whole" {
				testkit.Must(t, err)
			} else if imageapi.CodeOf(err) != imageapi.WrongData || !strings.Contains(err.Error(), "is cut off") {
				t.Errorf("%s, %s: %v", name, way, err)
			}
			if left := s.remainingImages(); (len(left) == 1) != (name == "whole") || result.Warning != "" {
				t.Errorf("%s, %s: left %v, with the warning %q", name, way, left, result.Warning)
			}
		}
	}
}
