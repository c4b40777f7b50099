// Package settings reads configuration keys. A key is declared once, as a field of a struct:
//
//	// transfers that may pause at the same time
//	MaxPaused int `yaml:"max_paused" default:"1000" min:"1" max:"1000000"`
//
// The comment describes the key in docs/keys.md. The tags are optional:
//
//	default   the value if the key is not set. All values in tags have the same form as in a configuration file
//	min, max  limits for a number, a size, a duration or a percentage. A key without a default may also be 0
//	oneof     the valid values, separated by |. A | at the end also allows an empty text. true and false stand for on and off
//	is        url, address (host:port), file (a path that may begin at the folder of the configuration file) or data
//	          (a path that may begin at data_dir)
//	protects  true: an empty list ends a protection. So it must be written as []; a key without a value has its default
//	reload    true: a change takes effect without a restart
//	rare      true: most operators never need the key, so glimpse.example.yaml leaves it out
//	example   a value for glimpse.example.yaml, if the key has no default
//
// For a list, the limits apply to each of its elements.
package settings

import (
	"cmp"
	"context"
	"encoding"
	"errors"
	"fmt"
	"math"
	"net"
	"net/url"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"go.yaml.in/yaml/v3"
)

// Key is a key with its value.
type Key struct {
	Path  string // such as listen.api
	Tag   reflect.StructTag
	Value reflect.Value // the field
}

// Keys returns the keys of the struct that section points to, in their order.
func Keys(section any) []Key { return appendKeys(nil, reflect.ValueOf(section).Elem(), "") }

func appendKeys(all []Key, section reflect.Value, prefix string) []Key {
	for i := range section.NumField() {
		f, v := section.Type().Field(i), section.Field(i)
		switch name, _, _ := strings.Cut(f.Tag.Get("yaml"), ","); {
		case f.Anonymous:
			all = appendKeys(all, v, prefix)
		case name == "" || name == "-":
		case IsSection(f.Type):
			all = appendKeys(all, v, prefix+name+".")
		default:
			all = append(all, Key{prefix + name, f.Tag, v})
		}
	}
	return all
}

// IsSection reports whether a type has keys of its own.
func IsSection(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && !reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

// SetDefaults gives each key its default value.
func SetDefaults(section any) {
	for _, k := range Keys(section) {
		if text := k.Tag.Get("default"); text != "" {
			k.Value.Set(parse(text, k.Value.Type()))
		}
	}
}

// parse returns the value of a tag.
func parse(text string, t reflect.Type) reflect.Value {
	v := reflect.New(t)
	decode := (&yaml.Node{Kind: yaml.ScalarNode, Value: text}).Decode // much faster than a parser
	if strings.ContainsAny(text[:1], "[{") {
		decode = func(v any) error { return yaml.Unmarshal([]byte(text), v) }
	}
	if err := decode(v.Interface()); err != nil {
		panic(fmt.Sprintf("%q is not %s: %v", text, Form(t), err)) // a test reads all tags
	}
	return v.Elem()
}

// Decode changes the value. Its errors describe valid values.
func (k Key) Decode(n *yaml.Node) error {
	form := Form(k.Value.Type())
	if word := k.RestoreSwitch(n.Value); word != n.Value && n.Kind == yaml.ScalarNode {
		n.Tag, n.Value = "!!str", word // in place, because a caller decodes the whole file later
	}
	err := n.Decode(k.Value.Addr().Interface())
	_, own := k.Value.Addr().Interface().(interface{ Form() string })
	var wrongType *yaml.TypeError                                     // it contains the names of Go types
	switch cut := form == wholeNumber && n.ShortTag() == "!!float"; { // the YAML package would silently drop the fraction
	case cut, err != nil && !own, errors.As(err, &wrongType), hasUnknownKeys(n, k.Value.Type()):
		return fmt.Errorf("it must be %s", form)
	}
	return err
}

// RestoreSwitch returns on for true, and off for false, if the key has this value. Helm and Ansible read YAML 1.1, in
// which these words are booleans. Any other text stays.
func (k Key) RestoreSwitch(text string) string {
	word := map[string]string{"true": "on", "false": "off"}[strings.ToLower(text)]
	if word != "" && slices.Contains(strings.Split(k.Tag.Get("oneof"), "|"), word) {
		return word
	}
	return text
}

// HideUnknownKey returns the error for an unknown key whose name may be a part of a password, or nil. Between braces,
// YAML reads the text after a comma, and a text like password:x, as a key without a value. The parser must have
// given such an empty value the style yaml.FlowStyle.
func HideUnknownKey(value *yaml.Node) error {
	//mutate:true cmd/glimpse/config.TestPasswordThatBreaksTheFileIsNotQuoted
	if value == nil || value.ShortTag() != "!!null" || value.Style&yaml.FlowStyle == 0 {
		return nil
	}
	return errors.New("a text without a value is not a known key. " +
		"Write a space after each colon, and a value with a comma in quotes")
}

// KeepProtection restores the default of a list with the tag protects, and reports whether it had to. YAML makes the list
// nil if the key has no value, for example because a template lacks a variable.
func (k Key) KeepProtection() bool {
	//mutate:true cmd/glimpse/config.TestKeyWithoutValueEndsNoProtection
	if k.Tag.Get("protects") == "" || !k.Value.IsNil() {
		return false
	}
	k.Value.Set(parse(k.Tag.Get("default"), k.Value.Type()))
	return true
}

// elements returns the elements of a list, or the value itself.
func (k Key) elements() (all []reflect.Value) {
	if k.Value.Kind() != reflect.Slice {
		return []reflect.Value{k.Value}
	}
	for i := range k.Value.Len() {
		all = append(all, k.Value.Index(i))
	}
	return all
}

// Check returns an error if the value breaks the limits of its key.
func (k Key) Check() error {
	if k.Tag.Get("default") == "" && k.Value.IsZero() {
		return nil
	}
	for _, v := range k.elements() {
		if err := k.check(v); err != nil {
			return err
		}
	}
	return nil
}

func (k Key) check(v reflect.Value) error {
	least, most := k.Tag.Get("min"), k.Tag.Get("max")
	low := least != "" && compare(v, parse(least, v.Type())) < 0
	high := most != "" && compare(v, parse(most, v.Type())) > 0
	switch valid, limited := k.Tag.Lookup("oneof"); {
	case limited && !slices.Contains(strings.Split(valid, "|"), v.String()):
		return fmt.Errorf("%q is not one of %s", v, strings.ReplaceAll(strings.TrimSuffix(valid, "|"), "|", ", "))
	case (low || high) && least != "" && most != "":
		return fmt.Errorf("%v is not between %s and %s", v, least, most)
	case low:
		return fmt.Errorf("%v is less than %s", v, least)
	case high:
		return fmt.Errorf("%v is more than %s", v, most)
	case v.Kind() != reflect.String, v.String() == "":
	case k.Tag.Get("is") == "url" && !isURL(v.String()): // it may contain a password
		return errors.New("not a URL such as https://service.example.org:9292")
	case k.Tag.Get("is") == "address" && !IsAddress(v.String()):
		return fmt.Errorf("%q is not an address of the form host:port", v)
	}
	return nil
}

func compare(a, b reflect.Value) int {
	if a.CanInt() {
		return cmp.Compare(a.Int(), b.Int())
	}
	return cmp.Compare(a.Float(), b.Float())
}

func isURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https")
}

// IsAddress reports whether a text has the form host:port. The port may have a name, such as https.
func IsAddress(text string) bool {
	_, port, err := net.SplitHostPort(text)
	if err != nil || port == "" {
		return false
	}
	_, err = net.DefaultResolver.LookupPort(context.Background(), "tcp", port) // reads only a local file
	return err == nil
}

// ResolvePaths makes the paths of a section absolute: those of data below the first folder, others below the second.
func ResolvePaths(section any, data, files string) {
	folders := map[string]string{"data": data, "file": files}
	for _, k := range Keys(section) {
		if dir, ok := folders[k.Tag.Get("is")]; ok {
			for _, v := range k.elements() {
				v.SetString(ResolvePath(dir, v.String()))
			}
		}
	}
}

// ResolvePath adds dir to a relative path. It returns "" for "".
func ResolvePath(dir, path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

// Size is a number of bytes. The configuration contains it in a form such as 512MiB, 1.5TB or 4096.
type Size int64

// Exact returns the size with the largest unit that needs no fraction. Unlike String, Exact does not round.
func (s Size) Exact() string {
	n, units := int64(s), []string{"", "KiB", "MiB", "GiB", "TiB"}
	for n > 0 && n%1024 == 0 && len(units) > 1 {
		n, units = n/1024, units[1:]
	}
	return fmt.Sprint(n, units[0])
}

// UnmarshalText parses a size.
func (s *Size) UnmarshalText(text []byte) error {
	//mutate:false TestSizesMeanWhatPeopleWrite
	if strings.Contains(string(text), ",") { // the library drops commas, also that of 1,5GiB
		return fmt.Errorf("%q contains a comma: write 1.5GiB for a fraction, and 1000 without a separator", text)
	}
	n, err := humanize.ParseBytes(string(text))
	if err != nil || n > math.MaxInt64 {
		return fmt.Errorf("%q is not a size such as 512MiB", text)
	}
	*s = Size(n)
	return nil
}

// Form describes valid values in error messages.
func (Size) Form() string { return "a size such as 512MiB or 1.5GiB" }

func (s Size) String() string { return humanize.IBytes(uint64(max(s, 0))) }

const wholeNumber = "a whole number"

// Form describes the valid values of a type for the author of a configuration file.
func Form(t reflect.Type) string {
	if f, ok := reflect.New(t).Interface().(interface{ Form() string }); ok {
		return f.Form()
	}
	if t == reflect.TypeFor[time.Duration]() {
		return "a duration with its unit, such as 30s or 5m"
	}
	switch t.Kind() {
	case reflect.Bool:
		return "true or false"
	case reflect.Int, reflect.Int64:
		return wholeNumber
	case reflect.Slice:
		if IsSection(t.Elem()) {
			return "a list of sections with the keys " + strings.Join(names(t.Elem()), ", ")
		}
		return "a list, such as [a, b]"
	case reflect.String:
		return "one text"
	}
	return "a section with keys of its own"
}

func names(section reflect.Type) (all []string) {
	for _, k := range Keys(reflect.New(section).Interface()) {
		all = append(all, k.Path)
	}
	return all
}

// hasUnknownKeys finds misspelled keys in a list of sections. A rule without its condition would match too much.
func hasUnknownKeys(n *yaml.Node, t reflect.Type) bool {
	var items []map[string]yaml.Node
	if t.Kind() != reflect.Slice || !IsSection(t.Elem()) || n.Decode(&items) != nil {
		return false
	}
	return slices.ContainsFunc(items, func(item map[string]yaml.Node) bool {
		for key := range item {
			if !slices.Contains(names(t.Elem()), key) {
				return true
			}
		}
		return false
	})
}
