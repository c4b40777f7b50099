package node

import (
	"context"
	"net/http"
	"time"

	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/proxy/services/caching"
)

// cacheCommands are the requests of glimpse cache that need the caches of all nodes.
type cacheCommands struct{ caching *caching.Service }

func (c cacheCommands) registerHandlers(mux *http.ServeMux) {
	mux.HandleFunc("GET "+opsapi.AllCachesPath, func(w http.ResponseWriter, r *http.Request) {
		all, err := c.caching.CachedImages(r.Context(), "")
		writeJSON(w, all, err)
	})
	mux.HandleFunc("GET "+opsapi.UnusedImagesPath, func(w http.ResponseWriter, r *http.Request) {
		age, err := time.ParseDuration(r.URL.Query().Get("age"))
		if err != nil {
			writeJSON(w, nil, errInvalidRequest)
			return
		}
		n, err := c.caching.CountUnused(r.Context(), age)
		writeJSON(w, n, err)
	})
	handleCommand(mux, opsapi.PruneCachesPath, func(ctx context.Context, _ struct{}) (any, error) {
		objects, bytes, err := c.caching.PruneCachedImages(ctx)
		return opsapi.PrunedObjects{Count: objects, Bytes: bytes}, err
	})
}
