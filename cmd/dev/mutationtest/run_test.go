package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

const sampleCode = `package p

import "time"

//mutate:replace TestConstant 1 => 2
const one = 1

type box[T any] struct{ n int }

func (b *box[T]) add(_ string, numbers ...int) {
next:
	for _, n := range numbers {
		//mutate:false TestMethod
		//mutate:true TestCareless
		if n < 0 {
			continue next
		}
		b.n += n
	}
}

func seconds[T ~int](time time.Duration) (n T) {
	//mutate:replace TestGeneric 1e9 => 1e6
	//mutate:replace TestBroken 1e9 => 1e3
	//mutate:replace TestMissing 1e9 => 1
	//mutate:replace TestSkipped 1e9 => 2
	n, other := T(time/1e9), 0
	_ = other
	return
}

func finish(c chan int) {
	//mutate:delete TestWaits
	close(c)
}
`

const sampleTests = `package p

import ("testing"; "time")

func want(t *testing.T, ok bool) { if !ok { t.Fail() } }

func TestConstant(t *testing.T) { want(t, one == 1) }
func TestMethod(t *testing.T)   { var b box[int]; b.add("", 2, -1); want(t, b.n == 2) }
func TestCareless(t *testing.T) { new(box[int]).add("", 1) }
func TestGeneric(t *testing.T)  { want(t, seconds[int](time.Second) == 1) }
func TestBroken(t *testing.T)   { t.Fail() }
func TestSkipped(t *testing.T)  { t.Skip() }
func TestWaits(t *testing.T)    { c := make(chan int); finish(c); <-c }
`

func enterSample(t *testing.T) {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"go.mod": "module p\ngo 1.27\n", "p.go": sampleCode, "p_test.go": sampleTests} {
		testkit.Must(t, os.WriteFile(name, []byte(text), 0o600))
	}
}

func TestMutationCountsOnlyIfItCausesTheFailure(t *testing.T) {
	enterSample(t)
	var out strings.Builder
	err := run(t.Context(), &out, []string{"Test[^W]"}, options{patience: testkit.WaitLimit})
	if err == nil || !strings.HasPrefix(err.Error(), "4 of 7 mutations") || !strings.Contains(err.Error(), "TestCareless") {
		t.Error(err)
	}
	testkit.Must(t, run(t.Context(), &out, []string{"TestWaits"}, options{patience: time.Millisecond}))
	for _, want := range []string{
		"TestConstant: ok, the test fails",
		"TestMethod: ok, the test fails",
		"TestGeneric: ok, the test fails",
		"TestWaits: UNCLEAR: the test hangs",
		"1 mutations only hang their test",
		"TestWaits\nthe tests detected 0 mutations of 1",
		"TestCareless: ERROR: THE TEST PASSES",
		"TestBroken: ERROR: the test also fails without the mutation",
		"TestMissing: ERROR: the test does not exist",
		"TestSkipped: ERROR: the test was skipped",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
}

func TestTimeLimitLeavesMutationsWithoutResult(t *testing.T) {
	enterSample(t)
	var out strings.Builder
	testkit.Must(t, run(t.Context(), &out, []string{"TestWaits"}, options{within: time.Second, patience: time.Hour}))
	if !regexp.MustCompile(`^the time limit of 1s ends the run\n.* 0 mutations of 1\n$`).MatchString(out.String()) {
		t.Error(out.String())
	}
}
