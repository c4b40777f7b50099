package identity

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// useTokens makes four requests with each of n tokens, like a command of a user. It returns the number of validations.
func (s *slowKeystone) useTokens(name string, n int) int64 {
	before := s.requests.Load()
	for i := range n {
		for range 4 {
			_, _ = s.timeValidation(fmt.Sprint(name, i))
		}
	}
	return s.requests.Load() - before
}

func TestNewTokensAreCachedAfterManyOldOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tokens = 20_000
		s := newSlowKeystone(t)
		defer s.close()
		s.useTokens("old", maxValidTokens+1000)
		if n := s.useTokens("new", tokens); n != tokens {
			t.Fatalf("%d validations for %d new tokens", n, tokens)
		}
		time.Sleep(2 * time.Minute)
		s.hanging.Store(true)
		for i := 0; i < tokens; i += 100 {
			if _, err := s.timeValidation(fmt.Sprint("new", i)); err != nil {
				t.Fatalf("token %d during an outage: %v", i, err)
			}
		}
	})
}

func TestNewInvalidTokensAreCachedAfterManyOldOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowKeystone(t)
		defer s.close()
		s.revoked.Store(true)
		s.useTokens("old", maxInvalidTokens+1000)
		if n := s.useTokens("new", 1000); n != 1000 {
			t.Errorf("%d validations for 1000 new tokens", n)
		}
	})
}
