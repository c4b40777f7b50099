package helm

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"
)

type object = map[string]any

// readValues returns the values in a file of the chart, replaced by the keys in more.
func readValues(t *testing.T, file, more string) object {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("glimpse", file))
	testkit.Must(t, err)
	values, further := object{}, object{}
	testkit.Must(t, errors.Join(yaml.Unmarshal(b, &values), yaml.Unmarshal([]byte(more), &further)))
	maps.Copy(values, further)
	return values
}

// at returns a value inside an object, or the zero value.
func at[T any](o any, path ...any) (none T) {
	for _, p := range path {
		switch key := p.(type) {
		case string:
			m, _ := o.(object)
			o = m[key]
		case int:
			l, _ := o.([]any)
			if key >= len(l) {
				return none
			}
			o = l[key]
		}
	}
	v, _ := o.(T)
	return v
}

// checkSchema compares a value with a schema.
func checkSchema(s *jsonschema.Schema, value any) error {
	b, err := json.Marshal(value)
	if err != nil {
		return err
	}
	v, err := jsonschema.UnmarshalJSON(bytes.NewReader(b))
	if err != nil {
		return err
	}
	return s.Validate(v)
}

func TestChartRefusesUnknownValues(t *testing.T) {
	if _, err := renderText(t, object{"replicas": 5}); err == nil || !strings.Contains(err.Error(), "replicas") {
		t.Error(err)
	}
}
