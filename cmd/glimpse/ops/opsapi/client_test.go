package opsapi

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry"
)

func TestCacheListOfLargeClusterIsComplete(t *testing.T) {
	part := registry.CachedImage{Names: []string{strings.Repeat("n", 17<<10)}}
	all := make([]registry.CachedImage, 1000)
	for i := range all {
		all[i] = part
	}
	b, err := json.Marshal(all)
	testkit.Must(t, err)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(b) }))
	defer s.Close()
	c := config.Default()
	c.Listen.Ops = strings.TrimPrefix(s.URL, "http://")
	n, err := NewClient(c, Credentials{})
	testkit.Must(t, err)
	defer n.Close()
	var got []registry.CachedImage
	if err := n.call(t.Context(), http.MethodGet, AllCachesPath, nil, &got); err != nil || len(got) != len(all) {
		t.Errorf("%d images in %d bytes, %v", len(got), len(b), err)
	}
}
