package identity

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/registry/base/pause"
)

func TestIdleNodeNoticesSilentAndSlowKeystone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay, requests atomic.Int64
		k := newAuth(t, KeystoneConfig{AuthURL: "http://keystone.invalid/v3", OwnTokens: true, OutageGrace: time.Hour})
		k.client.http.Transport = roundTripFunc(func(r *http.Request) (*http.Response, error) {
			requests.Add(1)
			if err := pause.For(r.Context(), time.Duration(delay.Load())); err != nil {
				return nil, err
			}
			return &http.Response{StatusCode: 200, Body: io.NopCloser(strings.NewReader("{}")), Request: r}, nil
		})
		startWatchLogin(t, k)
		after := func(answerTime, wait time.Duration) Condition {
			delay.Store(int64(answerTime))
			synctest.Sleep(wait)
			return k.Condition()
		}
		if c := after(0, 61*time.Second); c != (Condition{}) || requests.Load() != 3 {
			t.Errorf("healthy: %+v after %d requests", c, requests.Load())
		}
		if c := after(time.Hour, 33*time.Second); c != (Condition{IsOverdue: true}) {
			t.Errorf("silent, before the timeout: %+v", c)
		}
		if c := after(time.Hour, 10*time.Second); c.Failure.String() == "" {
			t.Errorf("silent: %+v", c)
		}
		if c := after(0, 15*time.Second); c != (Condition{}) {
			t.Errorf("back: %+v", c)
		}
		if c := after(2500*time.Millisecond, 45*time.Second); c != (Condition{IsSlow: true}) {
			t.Errorf("slow: %+v", c)
		}
		if c := after(0, 45*time.Second); c != (Condition{}) {
			t.Errorf("fast again: %+v", c)
		}
	})
}

func TestAnswerWithoutTokenHidesNoFailedValidation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newAuth(t, KeystoneConfig{AuthURL: "http://keystone.invalid/v3", OwnTokens: true, OutageGrace: time.Hour})
		k.client.http.Transport = roundTripFunc(func(r *http.Request) (*http.Response, error) {
			status := http.StatusOK
			if strings.Contains(r.URL.Path, "tokens") {
				status = http.StatusInternalServerError
			}
			return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader("{}")), Request: r}, nil
		})
		startWatchLogin(t, k)
		for range 5 {
			_, err := k.validator.validate(t.Context(), "token", "")
			time.Sleep(20 * time.Second)
			if c := k.Condition(); c.Failure.String() == "" {
				t.Fatalf("%+v after %v", c, err)
			}
		}
		time.Sleep(40 * time.Second)
		if c := k.Condition(); c != (Condition{}) {
			t.Errorf("a minute after the last failure: %+v", c)
		}
	})
}
