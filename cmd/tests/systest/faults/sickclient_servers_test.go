//go:build servers

package faults

import (
	"errors"
	"net/http"
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
)

const (
	smallImages      = 30 // each node almost certainly owns some of them
	smallImageSize   = 40 << 10
	runningImageSize = 28 << 20 // more than a paused download has fetched
	largeImageSize   = 65 << 20 // two extents
)

// sickImages are the images of a cell.
type sickImages struct {
	inUse          faulttest.SickImage   // each node has sent it before the fault
	running, large faulttest.SickImage   // the fault begins during the download of the first one
	first, later   []faulttest.SickImage // small ones, for the time before and after the nodes have noticed the fault
	otherStore     []faulttest.SickImage
}

// largeImageData has the running and the large image. Both are the same for all cells, which saves memory.
var largeImageData = sync.OnceValues(func() (running, large []byte) {
	return testkit.Bytes(runningImageSize), testkit.Bytes(largeImageSize)
})

func addSickImages(t *testing.T, small int, add func(data []byte) (faulttest.SickImage, error)) sickImages {
	running, large := largeImageData()
	contents := [][]byte{running, large}
	for i := range small + 1 {
		contents = append(contents, testkit.Bytes(smallImageSize+i)) // the names on the web server contain the size
	}
	var all []faulttest.SickImage
	for _, data := range contents {
		image, err := add(data)
		testkit.Must(t, err)
		all = append(all, image)
	}
	return sickImages{running: all[0], large: all[1], inUse: all[2], first: all[3 : 3+small/2], later: all[3+small/2:]}
}

// sickUpstream is the Image service in registry.url. Cells share it, because faults affect only the links to it.
type sickUpstream struct {
	url      string
	keystone *testenv.KeystoneServer // may be nil
	images   sickImages
}

// newSickUpstream returns nil if the nodes of a mode have a database.
func newSickUpstream(t *testing.T, mode sickMode) *sickUpstream {
	u, token, count := &sickUpstream{}, "", smallImages
	switch mode {
	case withDatabase:
		return nil
	case withGlimpse:
		u.url = testenv.Glimpse(t).URL("")
	case withGlance:
		g := faulttest.NewUpstreamGlance(t)
		u.url, u.keystone, token = "http://"+g.Glance, g.Keystone, g.Keystone.Token(t, "demo", "demopw", "demo")
		count = 6 // with more requests at once, a Glance on a busy machine seems silent
	}
	client := faulttest.SickClient{Name: "upstream", Base: u.url, Client: http.DefaultClient}
	u.images = addSickImages(t, count, func(data []byte) (faulttest.SickImage, error) { return client.Upload(t.Context(), token, "main", data) })
	return u
}

// isClearFailure reports whether a client knows that it must repeat the download.
func isClearFailure(err error) bool {
	return faulttest.HasStatus(err, 503) || errors.Is(err, faulttest.ErrCutBody)
}
