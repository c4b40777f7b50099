package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

// TestMain lets go test use this binary as it uses the command.
func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == "-exec" {
		os.Setenv("BATCH_FILE", os.Args[2])
		main()
	}
	os.Exit(m.Run())
}

func TestNewTestMustPassEachRepetition(t *testing.T) {
	const failsOnce = `package a; import ("os"; "testing"); func TestRare(t *testing.T) {
		runs, _ := os.ReadFile("runs")
		os.WriteFile("runs", append(runs, 0), 0o600)
		if len(runs) == 3 { t.Fail() }
	}`
	t.Chdir(writeFiles(t, map[string]string{"go.mod": "module glimpse\n\ngo 1.27\n", "a/a_test.go": failsOnce}))
	e, err := effectsOf([]string{"a/a_test.go"}, "", nil)
	testkit.Must(t, err)
	var out strings.Builder
	code, err := options{limit: time.Hour, out: &out}.checkChange(t.Context(), e)
	if err != nil || code != 1 || !strings.Contains(out.String(), "\n3 passed, 1 failed") {
		t.Errorf("exit code %d, %v:\n%s", code, err, &out)
	}
}

func TestTimeLimitWaitsForRunningTestsAndNamesTheRest(t *testing.T) {
	tests := `package a; import ("os"; "testing"); func TestBeyondLimit(t *testing.T) {
		for err := error(nil); err == nil; _, err = os.Stat(os.Getenv("BATCH_FILE")) {}
		if os.Getenv("FAIL") != "" { t.Fail() }
	}`
	for i := range quickBatch + 1 {
		tests += fmt.Sprintf("; func Test%d(*testing.T) {}", i)
	}
	t.Chdir(writeFiles(t, map[string]string{"go.mod": "module glimpse\n\ngo 1.27\n", "a/a_test.go": tests}))
	for wantCode, says := range []string{"left out by the time limit: a (2)\n40 passed", "--- FAIL: a.TestBeyondLimit"} {
		var out strings.Builder
		code, err := options{suite: quick, within: 1, limit: testkit.WaitLimit, out: &out}.runSuite(t.Context(), []string{"./a"})
		if err != nil || code != wantCode || !strings.Contains(out.String(), says) {
			t.Errorf("exit code %d, %v:\n%s", code, err, &out)
		}
		t.Setenv("FAIL", "yes")
	}
}
