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

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"
)

func TestMain(m *testing.M) { testenv.Main(m) }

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
	schema, err := jsonschema.NewCompiler().Compile("glimpse/values.schema.json")
	testkit.Must(t, err)
	testkit.Must(t, checkSchema(schema, readValues(t, "values.yaml", "")))
	if err := checkSchema(schema, readValues(t, "values.yaml", "replicas: 5")); err == nil || !strings.Contains(err.Error(), "replicas") {
		t.Error(err)
	}
}
