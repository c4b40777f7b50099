//go:build servers

package policyfiles

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestPropertyProtectionsEqualGlance(t *testing.T) {
	testenv.NeedFile(t, "/usr/lib/python3/dist-packages/glance/common/property_utils.py")
	seed := testkit.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	cases := make([]protectionCase, 300)
	for i := range cases {
		cases[i] = randomProtections(r)
	}
	for i, file := range []string{"roles", "policies"} { // the examples of Glance
		b, err := os.ReadFile("/usr/share/glance-common/property-protections-" + file + ".conf")
		testkit.Must(t, err)
		cases[i].Text, cases[i].Format = string(b), file
	}
	in, err := json.Marshal(cases)
	testkit.Must(t, err)
	cmd := exec.CommandContext(t.Context(), "/usr/bin/python3", "testdata/property_protections.py")
	cmd.Env = testenv.Environ()
	var complaints bytes.Buffer
	cmd.Stdin, cmd.Stderr = bytes.NewReader(in), &complaints
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %s", err, &complaints)
	}
	var want [][]bool
	testkit.Must(t, json.Unmarshal(out, &want))
	refused, allowed := 0, 0
	for i, c := range cases {
		got, err := c.evaluate()
		if !slices.Equal(got, want[i]) || (got == nil) != (want[i] == nil) {
			t.Fatalf("seed %d: format %s, error %v\n%s\n%+v\nhere:   %v\nGlance: %v", seed, c.Format, err, c.Text, c.Accesses, got, want[i])
		}
		if got == nil {
			refused++
		} else if slices.Contains(got, true) {
			allowed++
		}
	}
	if refused < 10 || allowed < 100 {
		t.Errorf("the cases are too much alike: %d refused, %d with a permission", refused, allowed)
	}
}
