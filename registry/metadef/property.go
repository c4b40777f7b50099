package metadef

import (
	"encoding/json/jsontext"
	"errors"
	"math"
	"math/big"
	"strconv"
	"strings"
)

// Property describes a property and its allowed values, in a subset of JSON Schema.
type Property struct {
	ID          int64    `json:"-"`
	Name        *string  `json:"name,omitzero"` // missing if the property was created together with its namespace
	Type        string   `json:"type"`
	Title       *string  `json:"title"`
	Description *string  `json:"description,omitzero"`
	Operators   []string `json:"operators,omitzero"`
	Default     Default  `json:"default,omitzero"`
	ReadOnly    *bool    `json:"readonly,omitzero"`

	Minimum *Integer `json:"minimum,omitzero"`
	Maximum *Integer `json:"maximum,omitzero"`

	Enum         []string `json:"enum,omitzero"`
	Pattern      *string  `json:"pattern,omitzero"`
	MinLength    *Integer `json:"minLength,omitzero"`
	MaxLength    *Integer `json:"maxLength,omitzero"`
	Confidential *bool    `json:"confidential,omitzero"`

	Items           *Items   `json:"items,omitzero"`
	UniqueItems     *bool    `json:"uniqueItems,omitzero"`
	MinItems        *Integer `json:"minItems,omitzero"`
	MaxItems        *Integer `json:"maxItems,omitzero"`
	AdditionalItems *bool    `json:"additionalItems,omitzero"`
}

// Items describes the elements of an array.
type Items struct {
	Type string   `json:"type"`
	Enum []string `json:"enum,omitzero"`
}

// Default is a default value. Like Glance, it makes text of numbers and booleans, and null of lists and objects.
type Default struct {
	text *string
	set  bool
}

// IsZero reports whether there is no default value, not even null.
func (d Default) IsZero() bool { return !d.set }

// MarshalJSON returns a string or null.
func (d Default) MarshalJSON() ([]byte, error) {
	if d.text == nil {
		return []byte("null"), nil
	}
	return jsontext.AppendQuote(nil, *d.text)
}

// UnmarshalJSON accepts every JSON value.
func (d *Default) UnmarshalJSON(b []byte) error {
	v := jsontext.Value(b)
	d.set, d.text = true, nil
	var text string
	switch v.Kind() {
	case '"':
		s, err := jsontext.AppendUnquote(nil, b)
		if err != nil {
			return err
		}
		text = string(s)
	case 't':
		text = "True"
	case 'f':
		text = "False"
	case '0':
		text = string(b)
		if strings.ContainsAny(text, ".eE") {
			f, err := strconv.ParseFloat(text, 64)
			if err != nil {
				return err
			}
			text = formatFloat(f)
		}
	default:
		return nil
	}
	d.text = &text
	return nil
}

// formatFloat returns the text of a number in Python.
func formatFloat(f float64) string {
	if size := math.Abs(f); f != 0 && (size < 1e-4 || size >= 1e16) {
		return strconv.FormatFloat(f, 'e', -1, 64)
	}
	text := strconv.FormatFloat(f, 'f', -1, 64)
	if !strings.Contains(text, ".") {
		text += ".0"
	}
	return text
}

// Integer is an integer of any usual size. It cuts the fraction of a number.
type Integer struct {
	n   big.Int
	cut bool // true: the number had a fraction
}

// maxIntegerBits is the size of the largest number that Python reads from JSON as a float.
const maxIntegerBits = 1024

// MarshalJSON returns a JSON number.
func (i Integer) MarshalJSON() ([]byte, error) { return []byte(i.n.String()), nil }

// UnmarshalJSON accepts a JSON number.
func (i *Integer) UnmarshalJSON(b []byte) error {
	errSize := errors.New("not a number of supported size")
	if len(b) > maxIntegerBits { // the time to parse grows with the square of the digits
		return errSize
	}
	f, _, err := big.ParseFloat(string(b), 10, 2*maxIntegerBits, big.ToZero)
	if err != nil || f.IsInf() || f.MantExp(nil) > maxIntegerBits {
		return errSize
	}
	_, accuracy := f.Int(&i.n)
	i.cut = accuracy != big.Exact
	return nil
}

// isCount reports whether the number can be a length.
func (i *Integer) isCount() bool { return i == nil || i.n.Sign() >= 0 && !i.cut }
