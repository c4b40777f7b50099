package node

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/registry/base/dial"
)

func TestNewSecretWaitsUntilItsServerAcceptsIt(t *testing.T) {
	for name, c := range map[string]struct {
		accepted     string // for each second: the old secret, the new one, both, none (-), no answer (?)
		used, trials int    // second of the change, or -1; logins with the new secret
	}{
		"server first":             {"n", 0, 1},
		"both work":                {"b", 0, 1},
		"both are refused":         {"-", 0, 1},
		"nodes first":              {"ooon", 3, 2},
		"mistyped":                 {strings.Repeat("o", 3600), -1, 1},
		"outage":                   {"?", 0, 1},
		"outage while it waits":    {"o??n", 3, 2},
		"refusal for a moment":     {"o--ooon", 6, 3},
		"mistyped, and old is off": {"o" + strings.Repeat("-", 60), -1, 4},
	} {
		synctest.Test(t, func(t *testing.T) {
			second, trials := 0, 0
			answer := func(secret byte) error {
				switch c.accepted[second] {
				case secret, 'b':
					return nil
				case '?':
					return errors.New("no answer")
				}
				return dial.NoLogin
			}
			var s waitingSecret
			s.TryNew = func(context.Context) error { trials++; return answer('n') }
			s.TryOld = func(context.Context) error { return answer('o') }
			for ; second < len(c.accepted) && !s.try(t.Context(), 3); second++ {
				time.Sleep(time.Second)
			}
			if second == len(c.accepted) {
				second = -1
			}
			if second != c.used || trials != c.trials {
				t.Errorf("%s: used in second %d after %d trials", name, second, trials)
			}
		})
	}
}
