//go:build servers

package configparser

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"testing"

	"glimpse/bench/testenv"

	"github.com/google/go-cmp/cmp"
)

// inPython returns the values of all sections, or null for a file that Python refuses.
const inPython = `
import configparser, json, sys
def read(text):
    c = configparser.ConfigParser()
    try:
        c.read_string(text.replace("\r\n", "\n"))
        return {s: {k: c.get(s, k) for k in c.options(s)} for s in c.sections()}
    except configparser.Error:
        return None
json.dump([read(t) for t in json.load(sys.stdin)], sys.stdout)`

func TestValuesEqualThoseOfPython(t *testing.T) {
	testenv.Need(t, "python3")
	in, err := json.Marshal(samples)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("python3", "-c", inPython)
	cmd.Stdin = bytes.NewReader(in)
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	var want []map[string]map[string]string
	if err := json.Unmarshal(out, &want); err != nil {
		t.Fatal(err)
	}
	for i, text := range samples {
		if d := cmp.Diff(want[i], read(text)); d != "" {
			t.Errorf("%q:\n%s", text, d)
		}
	}
}
