package delegate

import (
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"unicode/utf8"

	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// payload is a value on its way to another node. JSON hides each secret.Text, so the harmless ones travel beside it.
type payload struct {
	Value json.RawMessage
	URLs  []string // one for each secret, in the order of the fields; "": withheld
}

var secretType = reflect.TypeFor[secret.Text]()

// pack encodes a value. isComplete is false if the receiver would get another value.
func pack(value any) (p payload, isComplete bool) {
	var err error
	p.Value, err = json.Marshal(value)
	isComplete = err == nil
	forEachText(reflect.ValueOf(value), func(v reflect.Value) {
		text := v.String()
		if v.Type() == secretType {
			//mutate:false TestCredentialsStayOnTheirNode
			if !image.IsWithoutSecret(secret.Text(text)) {
				text = ""
			}
			p.URLs = append(p.URLs, text)
		}
		isComplete = isComplete && text == v.String() && utf8.ValidString(text) // JSON replaces invalid bytes
	})
	return p, isComplete
}

// unpack decodes the value into a pointer.
func (p payload) unpack(to any) error {
	if err := json.Unmarshal(p.Value, to); err != nil {
		return err
	}
	var secrets []reflect.Value
	forEachText(reflect.ValueOf(to), func(v reflect.Value) {
		if v.Type() == secretType && v.CanSet() {
			secrets = append(secrets, v)
		}
	})
	if len(secrets) != len(p.URLs) {
		return errors.New("the URLs don't fit the value")
	}
	for i, v := range secrets {
		v.SetString(p.URLs[i])
	}
	return nil
}

// forEachText calls visit for each string in a value.
func forEachText(v reflect.Value, visit func(reflect.Value)) {
	switch v.Kind() {
	case reflect.String:
		visit(v)
	case reflect.Pointer, reflect.Interface:
		forEachText(v.Elem(), visit)
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() || field.Anonymous {
				forEachText(value, visit)
			}
		}
	case reflect.Map, reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		for key, value := range v.Seq2() {
			forEachText(key, visit)
			forEachText(value, visit)
		}
	}
}

// Getter reads records from the database.
type Getter interface {
	Get(ctx context.Context, id string) (image.Image, error)
}

// Complete returns a record from an answer with all its URLs. It reads the record again if the delegate has withheld one.
func Complete(ctx context.Context, from Getter, m image.Image) (image.Image, error) {
	if !slices.ContainsFunc(m.Locations, func(l image.Location) bool { return l.URL == "" }) {
		return m, nil
	}
	m, err := from.Get(ctx, m.ID)
	if err != nil { // the operation has succeeded, so the error must not look like a refusal
		return m, image.Wrap(image.Unavailable, err, "The image registry is not available.")
	}
	return m, nil
}
