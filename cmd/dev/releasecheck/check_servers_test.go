//go:build servers

package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestMain(m *testing.M) {
	superviseIfAsked()
	if command := os.Getenv("ONLY_STEP"); command != "" { // a check that a test can kill
		c := check{source: ".", results: os.Getenv("OUT"), steps: []step{{name: "a", command: command}}, limit: time.Hour, out: os.Stdout}
		panic(c.run(context.Background(), nil))
	}
	os.Exit(m.Run())
}

// project is a repository with a check. The commands of its steps find the folder of the results in $OUT.
type project struct {
	check
	t *testing.T
}

func newProject(t *testing.T, steps ...step) *project {
	testenv.Need(t, "git", "setsid")
	p := &project{check{source: t.TempDir(), results: t.TempDir(), steps: steps, limit: time.Hour}, t}
	t.Setenv("OUT", p.results)
	t.Setenv("TMPDIR", t.TempDir())
	p.shell("git init -q && mkdir -p cmd/glimpse")
	p.commit("echo 1.0.0 >cmd/glimpse/version.txt")
	return p
}

func (p *project) shell(command string) string {
	p.t.Helper()
	return strings.TrimSpace(testenv.Run(p.t, nil, "sh", "-ec", `cd "$0"; `+command, p.source))
}

func (p *project) commit(change string) string {
	p.t.Helper()
	return p.shell(change + "; git add -A; git -c user.name=a -c user.email=a@example.org -c commit.gpgsign=false commit -qm change; git rev-parse HEAD")[:8]
}

// expect runs the check, and compares the names of the steps that have run. The patterns must match the output.
func (p *project) expect(names, ran string, want error, patterns ...string) {
	p.t.Helper()
	var out strings.Builder
	p.out = &out
	err := p.run(p.t.Context(), strings.Fields(names))
	var started []string
	for _, m := range regexp.MustCompile(`(?m)^\S+ (\S+): .*running.log$`).FindAllStringSubmatch(out.String(), -1) {
		started = append(started, m[1])
	}
	if strings.Join(started, " ") != ran || !errors.Is(err, want) {
		p.t.Fatalf("want the steps %q and the error %v, got %v:\n%s", ran, want, err, &out)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(out.String()) {
			p.t.Errorf("%s is missing from\n%s", pattern, &out)
		}
	}
}

func (p *project) expectRefusal(text string, names ...string) {
	p.t.Helper()
	p.out = new(strings.Builder)
	if err := p.run(p.t.Context(), names); err == nil || !strings.Contains(err.Error(), text) {
		p.t.Errorf("want an error with %q, got %v", text, err)
	}
}

func TestCheckContinuesAfterRepair(t *testing.T) {
	p := newProject(t, step{name: "a", command: "echo the cause; test -e repair"}, step{name: "b-1", command: "true"}, step{name: "b-2", command: "true"})
	first := p.commit("touch other")
	p.expect("b-1", "b-1", errNotPassed, `^a +- +- +not run$`)
	p.expect("", "a b-2", errNotPassed, `^a +`+first+` +\w+ +FAILED$`, "2 of 3 steps have passed, 0 of them")
	if log := readText(t, p.results+"/a.log"); !strings.Contains(log, "\nthe cause\n") {
		t.Error(log)
	}
	p.shell("touch repair")
	p.expectRefusal("?? repair")
	second := p.commit("true")
	p.expect("", "a", nil, `^a +`+second+` +\w+ +passed$`, `^b-1 +`+first+` \(not HEAD\) +\w+ +passed$`, "3 of 3 steps have passed, 2 of them")
	p.expect("", "", nil)
	p.expect("a b", "b-1 b-2", nil, "0 of them")
	p.again = true
	p.expect("all", "a b-1 b-2", nil)
	p.commit("rm repair")
	p.expect("a", "a", errNotPassed)
	p.expectRefusal("needs the name")
	p.expectRefusal(`no step "c"`, "c")
}

func TestForeignResultsDoNotCount(t *testing.T) {
	for reason, change := range map[string]func(*project){
		"for release 1.0.0":   func(p *project) { p.commit("echo 1.1.0 >cmd/glimpse/version.txt") },
		"no ancestor":         func(p *project) { p.commit("git reset -q --hard HEAD~; touch b") },
		"command has changed": func(p *project) { p.steps[0].command = "true again" },
		"unreadable":          func(p *project) { p.shell(`echo '{"Passed": true' >"$OUT/a.json"`) },
	} {
		t.Run(reason, func(t *testing.T) {
			p := newProject(t, step{name: "a", command: "true"})
			p.commit("touch a")
			p.expect("", "a", nil)
			change(p)
			p.list = true
			p.expect("", "", errNotPassed, "^a: true", "not run: .*"+reason)
			p.list = false
			p.expect("", "a", nil)
		})
	}
}

func TestEachRunInstallsWhatItsStepsNeed(t *testing.T) {
	good, bad := step{name: "good", command: "true"}, step{name: "bad", command: `test -e "$OUT/online"`}
	p := newProject(t, step{"a", "true", []step{good}}, step{"b", "true", []step{good, bad}}, step{"c", "true", []step{bad}})
	p.expect("", "good a bad", errNotPassed, `^b .* skipped: bad has failed$`, `^c .* skipped`)
	p.shell(`touch "$OUT/online"`)
	p.within = time.Nanosecond
	p.expect("", "", errNotPassed, "is over")
	p.within = 0
	p.expect("", "good bad b c", nil)
}

func TestStepChangesOnlyItsClone(t *testing.T) {
	t.Setenv("MAKEFLAGS", "-i")
	p := newProject(t, step{name: "a", command: `echo "$CI$MAKEFLAGS" >found`}, step{name: "b", command: "test ! -e found"})
	p.expect("", "a b", nil, "git apply .*a.patch")
	if got := p.shell(`git status --porcelain; ls "$TMPDIR"; git apply "$OUT/a.patch"; cat found`); got != "true" {
		t.Error(got)
	}
}

// startsDaemon leaves a process that has its own session and whose parent has ended.
const startsDaemon = `(setsid sleep 1000 & echo $! >"$OUT/pid.new"); mv "$OUT/pid.new" "$OUT/pid"`

func (p *project) hasDaemon() bool {
	pid, err := os.ReadFile(filepath.Join(p.results, "pid"))
	if err == nil {
		_, err = os.Stat("/proc/" + strings.TrimSpace(string(pid)))
	}
	return err == nil
}

func TestNoProcessOutlivesItsStep(t *testing.T) {
	p := newProject(t, step{name: "a", command: startsDaemon})
	p.expect("", "a", nil)
	if p.hasDaemon() {
		t.Error("the daemon runs")
	}
}

func TestStepFailsAtItsLimit(t *testing.T) {
	p := newProject(t, step{name: "a", command: "exec sleep 1000"}, step{name: "b", command: "exec sleep 1000"})
	p.limit = 100 * time.Millisecond
	p.expect("", "a b", errNotPassed, `^a .* FAILED: over the limit of 100ms$`)
}

func TestInterruptLosesOnlyTheRunningStep(t *testing.T) {
	p := newProject(t, step{name: "a", command: "true"}, step{name: "b", command: `test -e "$OUT/pid" || { ` + startsDaemon + "; sleep 1000; }"})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	first, ended := p.check, make(chan error, 1)
	first.out = new(strings.Builder)
	go func() { ended <- first.run(ctx, nil) }()
	testkit.WaitUntil(t, "the daemon runs", p.hasDaemon)
	p.expectRefusal("another check")
	cancel()
	if err := <-ended; err == nil || p.hasDaemon() {
		t.Errorf("the check ends with %v; the daemon runs: %v", err, p.hasDaemon())
	}
	p.list = true
	p.expect("", "", errNotPassed, `^b +- +- +not run$`)
	p.list = false
	p.expect("", "b", nil)
}

func TestKilledCheckLeavesNoProcess(t *testing.T) {
	p := newProject(t)
	self, err := os.Executable()
	testkit.Must(t, err)
	cmd := exec.CommandContext(t.Context(), self)
	cmd.Dir, cmd.Env = p.source, append(os.Environ(), "ONLY_STEP="+startsDaemon+"; sleep 1000")
	testkit.Must(t, cmd.Start())
	testkit.WaitUntil(t, "the daemon runs", p.hasDaemon)
	testkit.Must(t, cmd.Process.Kill())
	_ = cmd.Wait()
	testkit.WaitUntil(t, "the lock is free", func() bool { return p.lockResults() == nil })
	defer p.lock.Close()
	if p.hasDaemon() {
		t.Error("the daemon runs")
	}
}
