package policy

import (
	"maps"
	"testing"
)

func TestEffectIgnoresSpelling(t *testing.T) {
	effect := func(overrides map[string]string) map[string]string {
		e, err := Configure(Config{Overrides: overrides})
		if err != nil {
			t.Fatal(err)
		}
		rules, _ := e.Effect()
		return rules
	}
	if got := effect(Defaults()); len(got) > 0 {
		t.Errorf("a file that repeats the defaults has the effect %v", got)
	}
	want := effect(map[string]string{"download_image": "role:a or role:b or role:c"})
	for rule, isSame := range map[string]bool{
		"(role:C or role:a) or role:b": true, "rule:helper or role:a or !": true, "role:a and @ or rule:helper": true,
		"role:a or role:b": false, "role:a or role:b and role:c": false, "not (role:a or rule:helper)": false,
	} {
		if got := effect(map[string]string{"download_image": rule, "helper": "role:b or role:c"}); maps.Equal(got, want) != isSame {
			t.Errorf("%s: %v", rule, got)
		}
	}
}
