package api

import "testing"

func TestBalancerSaysHowManyOtherServersItHas(t *testing.T) {
	for state, want := range map[string]int{
		"UP; address=10.0.0.1; port=9292; name=glimpse/n1; node=lb; weight=1/3; scur=0/0; qcur=0": 2,

		"UP 1/3; weight=1/1; scur=0/0": 0,
		"UP; weight=100/300":           2,
		"UP; weight=100/101":           1,
		"UP; weight=0/2":               2,
		"NOLB; weight=1/0":             0,
		"DOWN; weight=1/1":             1,
		"DOWN 1/2; weight=1/0":         0,
		"UP; weight=1/-1":              -1,
		"UP; weight=1":                 -1,
		"":                             -1,
	} {
		if got := countOtherServers(state); got != want {
			t.Errorf("%q: got %d, want %d", state, got, want)
		}
	}
}
