//go:build servers

package status

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"glimpse/bench/testenv/browser"
)

func TestPageShowsLargeClusterOnAllScreens(t *testing.T) {
	var shown sample
	shown.uploaded.Store(9 << 30)
	mux := http.NewServeMux()
	sampleCluster(t, &shown).Register(mux)
	s := httptest.NewServer(mux)
	defer s.Close()
	p := browser.Open(t, s.URL, 1280)
	p.WaitForText("summary", "3 of 46 nodes don't work")
	p.WaitForText("transfers", "45 % of 20 GiB")
	p.Capture("desktop", 1280, "light") // its upper part is docs/status-page.png
	p.Capture("desktop-dark", 1280, "dark")
	p.Capture("tablet", 800, "light")
	p.Capture("phone", 375, "light")
	shown.hostile.Store(true)
	p.WaitForText("transfers", "<script>alert(1)</script>")
	for _, width := range []int64{320, 375, 600, 800, 1000} {
		if n := p.Resize(width); n > 0 {
			t.Errorf("the page is %d pixels wider than a screen of %d pixels", n, width)
		}
	}
	shown.uploaded.Store(15 << 30)
	p.WaitForText("transfers", "75 % of 20 GiB") // the page updates itself
	p.Click("#nodes button")
	p.WaitForText("nodes", "compute40")
	if m := p.Messages(); len(m) > 0 {
		t.Errorf("messages in the console: %q", m)
	}
}
