//go:build servers

package api

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/proxy/access/policy"
)

func (c policyCase) evaluate() (allowed, parsed bool) {
	rule := "rule"
	e, err := policy.New(c.Rules, nil)
	if c.DefaultRule != "" {
		rule = c.DefaultRule
		e, err = policy.Configure(policy.Config{OldDefaults: c.OldDefaults})
	}
	if err != nil {
		return false, false
	}
	return e.Allows(rule, c.credentials, imageTarget{image: &c.image, project: c.credentials.ProjectID}), true
}

func TestPolicyResultsEqualGlance(t *testing.T) {
	testenv.NeedFile(t, "/usr/lib/python3/dist-packages/glance/api/policy.py")
	seed := testkit.Seed(t)
	r := policyGenerator{rand.New(rand.NewPCG(seed, 0))}
	cases := make([]policyCase, 2000)
	for i := range cases {
		cases[i] = r.randomCase()
	}
	in, err := json.Marshal(cases)
	testkit.Must(t, err)
	cmd := exec.CommandContext(t.Context(), "/usr/bin/python3", "testdata/evaluate_rules.py")
	cmd.Env = testenv.Environ()
	var complaints bytes.Buffer
	cmd.Stdin, cmd.Stderr = bytes.NewReader(in), &complaints
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %s", err, &complaints)
	}
	var want []*bool
	testkit.Must(t, json.Unmarshal(out, &want))
	results, failures := map[string]int{}, 0
	for i, c := range cases {
		allowed, parsed := c.evaluate()
		if parsed != (want[i] != nil) || parsed && allowed != *want[i] {
			text, err := json.MarshalIndent(c, "", " ")
			testkit.Must(t, err)
			result := "an error"
			if want[i] != nil {
				result = fmt.Sprint(*want[i])
			}
			t.Errorf("seed %d: Glance gives %s; here it is %v, parsed: %v\n%s", seed, result, allowed, parsed, text)
			if failures++; failures == 5 {
				break
			}
		}
		results[fmt.Sprint(allowed, parsed)]++
	}
	if failures == 0 && (results["true true"] < 200 || results["false true"] < 200 || results["false false"] < 40) {
		t.Errorf("the cases are too much alike: %v", results)
	}
}
