package backends

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// The compiler can't check the names, and a trial would lose the ability of a renamed method.
func TestHarmlessMethodsExist(t *testing.T) {
	files, err := filepath.Glob("*/*.go")
	testkit.Must(t, err)
	var drivers strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		testkit.Must(t, err)
		drivers.Write(text)
	}
	for _, name := range harmlessMethods {
		if !strings.Contains(drivers.String(), "func (s *Store) "+name+"(") {
			t.Errorf("no store has the method %s", name)
		}
	}
}
