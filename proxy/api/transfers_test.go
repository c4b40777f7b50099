package api

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
)

func TestRunningTransfersAreListed(t *testing.T) {
	n := newNode(t, nil)
	id := n.newImage(memberToken, "")
	c, r := n.sendRaw(formatRequest("PUT", "/v2/images/"+id+"/file", memberToken, "Content-Type: application/octet-stream", "Content-Length: 100000"))
	_, err := c.Write(make([]byte, 10))
	testkit.Must(t, err)
	testkit.WaitUntil(t, "the upload is listed", func() bool {
		l := n.server.Transfers()
		return len(l) == 1 && l[0].ImageID == id && l[0].ImageName == "x" && l[0].Upload && l[0].Done == 10 && l[0].Size == 100_000
	})
	_, err = c.Write(make([]byte, 100_000-10))
	testkit.Must(t, err)
	if got := readResponse(t, r); got.code != 204 {
		t.Fatalf("%d %s", got.code, got.body)
	}
	testkit.WaitUntil(t, "the upload has ended", func() bool { return len(n.server.Transfers()) == 0 })

	id = n.newActiveImage(memberToken, "", backendtest.MakeData(16<<20))
	var downloads []*http.Response
	for _, header := range []string{"Accept: */*", "Range: bytes=1-"} {
		downloads = append(downloads, n.beginDownload(memberToken, id, header))
	}
	l := n.server.Transfers()
	slices.SortFunc(l, func(a, b Transfer) int { return a.Start.Compare(b.Start) })
	if len(l) != 2 || l[0].Partial || l[0].Upload || l[0].Size != 16<<20 || !l[1].Partial || l[1].Size != 16<<20-1 {
		t.Errorf("%+v", l)
	}
	for _, d := range l {
		// The send buffers have several MiB by now, but the clients' buffers are small.
		if d.Client != "127.0.0.1" || d.Caller.ProjectID == "" || d.Done > 1<<20 {
			t.Errorf("%+v", d)
		}
	}
	_, err = io.CopyN(io.Discard, downloads[0].Body, 2<<20)
	testkit.Must(t, err)
	testkit.Eventually(t, func() (bool, string) {
		l := n.server.Transfers()
		hasArrived := func(d Transfer) bool { return !d.Partial && d.Done >= 2<<20 && d.Done < 3<<20 }
		return slices.ContainsFunc(l, hasArrived), fmt.Sprintf("%+v", l)
	})
	for _, d := range downloads {
		_, err := io.Copy(io.Discard, d.Body)
		testkit.Must(t, err)
	}
	testkit.WaitUntil(t, "the downloads have ended", func() bool { return len(n.server.Transfers()) == 0 })
}
