package api

import (
	"net/http"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/sending/clientconn"
	"glimpse/registry/base/pause"
)

func TestOnlyForwardedImageDataWaitsForSendRate(t *testing.T) {
	var limit pause.Rate
	n := newForwardingNode(t, t.TempDir(), func(w http.ResponseWriter, r *http.Request) {
		size, _ := strconv.Atoi(r.Header.Get("X-Size"))
		w.Header().Set("Content-Type", r.Header.Get("Accept"))
		w.Write(make([]byte, size))
	}, func(c *Config) { c.SendRate = &limit })
	for _, size := range []string{"1000", "100000"} {
		limit.SetLimit(1)
		testkit.Must(t, limit.Wait(t.Context(), 1<<20))
		send(t, n, "GET", "/v2/tasks", nil, "X-Size", size, "Accept", "application/json")
		time.AfterFunc(50*time.Millisecond, func() { limit.SetLimit(0) })
		_, body := send(t, n, "GET", "/v2/images/name/file", nil, "X-Size", size, "Accept", "application/octet-stream")
		if limit.Limit() != 0 || strconv.Itoa(len(body)) != size {
			t.Errorf("%d of %s bytes have arrived, with the limit %d", len(body), size, limit.Limit())
		}
	}
}

func TestCompressionSeesSendRateAsSlowConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var limit pause.Rate
		limit.SetLimit(1)
		p, began := clientconn.NewPacer(t.Context(), &limit), time.Now()
		testkit.Must(t, p.AllowAll(100_000))
		if busy := deliveryMeter(nil, p)().Busy; busy == 0 || busy != time.Since(began) {
			t.Errorf("compression sees %v of %v", busy, time.Since(began))
		}
	})
}
