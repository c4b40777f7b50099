package config

import (
	"fmt"
	"strconv"
	"strings"

	"glimpse/registry/base/settings"
)

// Percent is a fraction. The configuration contains 5% for 0.05.
type Percent float64

// UnmarshalText parses a percentage between 0% and 100%.
func (p *Percent) UnmarshalText(text []byte) error {
	s, ok := strings.CutSuffix(string(text), "%")
	f, err := strconv.ParseFloat(s, 64)
	if !ok || err != nil || !(f >= 0 && f <= 100) {
		return fmt.Errorf("%q is not a share such as 5%%", text)
	}
	*p = Percent(f / 100)
	return nil
}

// Form describes valid values in error messages.
func (Percent) Form() string { return "a share from 0% to 100%, such as 5%" }

func (p Percent) String() string { return strconv.FormatFloat(float64(p)*100, 'g', -1, 64) + "%" }

// Weight determines the share of a node in the cached data: a number or a percentage. The zero value means 100%.
type Weight struct {
	number int64   // relative to the numbers of all other nodes
	factor float64 // relative to the size of the cache, 1 for 100%
}

// UnmarshalText parses a weight.
func (w *Weight) UnmarshalText(text []byte) (err error) {
	*w = Weight{}
	if s, ok := strings.CutSuffix(string(text), "%"); ok {
		w.factor, err = strconv.ParseFloat(s, 64)
		w.factor /= 100
		if err != nil || !(w.factor >= 0.01 && w.factor <= 100) {
			return fmt.Errorf("%q is not a percentage from 1%% to 10000%%", text)
		}
		return nil
	}
	if w.number, err = strconv.ParseInt(string(text), 10, 64); err != nil || w.number < 0 {
		return fmt.Errorf("%q is not a weight such as 200%%", text)
	}
	return nil
}

// Form describes valid values in error messages.
func (Weight) Form() string {
	return "a percentage of the size of the cache, such as 200%, or a whole number from 0"
}

func (w Weight) String() string {
	if w.factor > 0 {
		return Percent(w.factor).String()
	}
	return strconv.FormatInt(w.number, 10)
}

// IsNumber reports whether the weight does not depend on the size of the cache.
func (w Weight) IsNumber() bool { return w.number > 0 }

// Of returns the weight of a node with this size of its cache.
func (w Weight) Of(cache settings.Size) int64 {
	switch {
	case w.number > 0:
		return w.number
	case w.factor > 0:
		return max(int64(float64(cache)*w.factor), 1)
	}
	return int64(cache)
}
