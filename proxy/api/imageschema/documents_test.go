package imageschema

import (
	"encoding/json/v2"
	"testing"

	"glimpse/bench/testkit"
)

// Clients check values with the schema, and fail if a limit is a text. The API uses this package for JSON.
func TestDocumentsKeepTheirTypes(t *testing.T) {
	const schema = `{"default":null,"enum":["8","true"],"is_base":false,"maxLength":8,"readOnly":true,"type":"string",` +
		`"x":{"limits":[0,-1.5,4294967296]}}`
	p, err := parse(`{"code": ` + schema + `}`)
	testkit.Must(t, err)
	if got, err := json.Marshal(p.Documents()["code"], json.Deterministic(true)); err != nil || string(got) != schema {
		t.Errorf("%s, %v", got, err)
	}
}
