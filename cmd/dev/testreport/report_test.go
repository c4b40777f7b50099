package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const lines = `{"Action":"run","Package":"glimpse/a","Test":"TestX"}
{"Action":"output","Package":"glimpse/a","Test":"TestX","Output":"    x_test.go:1: it broke\n"}
{"Action":"fail","Package":"glimpse/a","Test":"TestX","Elapsed":1.5}
{"Action":"skip","Package":"glimpse/a","Test":"TestY/sub","Elapsed":0}
{"Action":"pass","Package":"glimpse/a","Test":"TestY","Elapsed":0.1}
{"Action":"fail","Package":"glimpse/a","Elapsed":2}
{"Action":"pass","Package":"glimpse/b","Elapsed":0.3}
text of the build
`

func readReport(text string) (*report, *strings.Builder) {
	var out strings.Builder
	r := newReport(&out, time.Now())
	events := make(chan event)
	go readEvents(strings.NewReader(text), events)
	for e := range events {
		r.add(e, time.Now())
	}
	return r, &out
}

func TestReportShowsFailuresAndSummary(t *testing.T) {
	r, out := readReport(lines)
	if code := r.close(false, errors.New("exit 1")); code != 1 {
		t.Error("a failed test does not fail the run")
	}
	for _, want := range []string{
		"--- FAIL: a.TestX (1.50 s)", "it broke", "FAIL\tglimpse/a", "ok  \tglimpse/b", "skipped: a.TestY/sub", "text of the build", "\n1 passed, 1 failed, 1 skipped in ",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing from\n%s", want, out)
		}
	}
}

func TestSkippedTestFailsOnlyUnderCI(t *testing.T) {
	const skipped = `{"Action":"skip","Package":"glimpse/a","Test":"TestY"}` + "\n" + `{"Action":"pass","Package":"glimpse/a"}` + "\n"
	r, _ := readReport(skipped)
	if code := r.close(true, nil); code != 1 {
		t.Error("the run succeeds with CI=true")
	}
	if r, _ = readReport(skipped); r.close(false, nil) != 0 {
		t.Error("the run fails outside CI")
	}
}

func TestProgressNamesRunningTests(t *testing.T) {
	r, out := readReport(`{"Action":"run","Package":"glimpse/a","Test":"TestX"}
{"Action":"run","Package":"glimpse/a","Test":"TestY"}
{"Action":"pause","Package":"glimpse/a","Test":"TestY"}
`)
	now := time.Now()
	r.running["a.TestX"] = now.Add(-90 * time.Second)
	r.printProgress(now)
	if !strings.Contains(out.String(), "0 passed, 0 failed, 1 wait for others; running: a.TestX (90 s)\n") {
		t.Error(out)
	}
	r.add(event{Action: "fail", Package: "glimpse/a"}, now)
	if len(r.running)+len(r.waiting) > 0 {
		t.Errorf("tests of a package that has crashed remain: %v, %v", r.running, r.waiting)
	}
}

func TestPackageWithSteadyProgressIsNotStuck(t *testing.T) {
	r, _ := readReport("")
	start := time.Now()
	for i := range 60 { // an hour in all, on a slow machine
		r.add(event{Action: "run", Package: "glimpse/a", Test: "TestX"}, start.Add(time.Duration(i)*time.Minute))
	}
	end := start.Add(59 * time.Minute)
	if name := r.findStuckPackage(end.Add(time.Minute), 2*time.Minute); name != "" {
		t.Errorf("%s is reported", name)
	}
	if name := r.findStuckPackage(end.Add(3*time.Minute), 2*time.Minute); name != "glimpse/a" {
		t.Errorf("the stuck package is not reported, but %q", name)
	}
	r.add(event{Action: "pass", Package: "glimpse/a"}, end)
	if name := r.findStuckPackage(end.Add(time.Hour), 2*time.Minute); name != "" {
		t.Errorf("%s has ended and is reported", name)
	}
}

// A process that a test started must not outlive an interrupted run.
func TestInterruptEndsTestsAndTheirProcesses(t *testing.T) {
	dir := writeFiles(t, map[string]string{
		"go.mod": "module x\n\ngo 1.27\n",
		"x_test.go": `package x

import (
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"
)

func TestHang(t *testing.T) {
	if os.Getenv("CHILD") != "" { time.Sleep(1000 * time.Second) }
	t.Setenv("CHILD", "1")
	c := exec.Command(os.Args[0])
	if err := c.Start(); err != nil { t.Fatal(err) }
	os.WriteFile("pid.new", []byte(strconv.Itoa(c.Process.Pid)), 0o600)
	os.Rename("pid.new", "pid")
	c.Wait()
}
`,
	})
	pid := filepath.Join(dir, "pid")
	t.Chdir(dir)
	ctx, cancel := contextUntilFile(t, pid)
	defer cancel()
	var out strings.Builder
	if code := newReport(&out, time.Now()).run(ctx, []string{"test", "-json", "."}, limits{progress: time.Hour}, false); code == 0 {
		t.Errorf("an interrupted run succeeds:\n%s", &out)
	}
	b, err := os.ReadFile(pid)
	if err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	for range 1000 {
		status, err := os.ReadFile("/proc/" + string(b) + "/stat")
		if err != nil || strings.Contains(string(status), ") Z ") {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Error("the process still runs")
}

// contextUntilFile returns a context that ends when the file exists.
func contextUntilFile(t *testing.T, path string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		for ctx.Err() == nil {
			if _, err := os.Stat(path); err == nil {
				cancel()
			}
			time.Sleep(10 * time.Millisecond)
		}
	}()
	return ctx, cancel
}
