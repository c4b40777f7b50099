package proxy

import (
	"sync"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
)

func TestDownloadIsLoadBeforeItsFirstByte(t *testing.T) {
	n, data := newNode(t, nil), backendtest.MakeData(100_000)
	id := n.newImage(memberToken, "")
	n.store.Replace("direct", data)
	testkit.Must(t, n.setLocation(id, "mem://m/direct", int64(len(data))))
	n.origin.blocked = make(chan struct{})
	var client sync.WaitGroup
	client.Go(func() { n.get(memberToken, "/v2/images/"+id+"/file") })
	testkit.WaitUntil(t, "the waiting download counts", func() bool { return n.server.ActiveDownloads() == 1 })
	close(n.origin.blocked)
	client.Wait()
	testkit.WaitUntil(t, "the ended download does not count", func() bool { return n.server.ActiveDownloads() == 0 })
}
