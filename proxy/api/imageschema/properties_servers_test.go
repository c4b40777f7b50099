//go:build servers

package imageschema

import (
	"os"
	"testing"

	"glimpse/bench/testenv"

	"github.com/google/go-cmp/cmp"
)

func TestDefaultIsThatOfGlance(t *testing.T) {
	testenv.Need(t, "glance-api")
	text, err := os.ReadFile("/usr/share/glance-common/schema-image.json")
	if err != nil {
		t.Fatal(err)
	}
	want, err := parse(string(text))
	if err != nil {
		t.Fatal(err)
	}
	if !want.IsDefault() {
		got, err := New(Default())
		t.Errorf("%v:\n%s", err, cmp.Diff(want.rules(), got.rules()))
	}
}
