package image

import "encoding/json/jsontext"

// Limits of the lists in a request. They apply before any work on the entries, and also if a quota is off.
const (
	// MaxEntries limits each array and each object of a JSON body.
	MaxEntries = 10_000
	// MaxValues limits the lists with costly entries: stores, locations, and the values of a filter.
	MaxValues = 1000
)

// ErrTooManyEntries is the error of CheckEntries.
var ErrTooManyEntries = Errorf(TooLarge, "An array or an object in the body has more than %d entries.", MaxEntries)

// CheckEntries checks the array or the object that d is reading. Call it after each token.
func CheckEntries(d *jsontext.Decoder) error {
	// A token that opens an array or an object is an entry of the outer one.
	for depth := max(d.StackDepth()-1, 0); depth <= d.StackDepth(); depth++ {
		kind, n := d.StackIndex(depth)
		if kind == '{' { // n counts names and values
			n /= 2
		}
		if n > MaxEntries {
			return ErrTooManyEntries
		}
	}
	return nil
}

// CheckValues returns an error if a list with n entries is longer than MaxValues.
func CheckValues(name string, n int) error {
	if n > MaxValues {
		return Errorf(Invalid, "The list '%s' has more than %d entries.", name, MaxValues)
	}
	return nil
}
