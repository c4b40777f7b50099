// Package browser controls Chromium in tests of web pages. It is separate from package testenv, so that
// other tests don't have to be linked with it.
//
// With the flags -artifacts and -outputdir of go test, Capture stores pictures of the page.
package browser

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

const height = 800

// Page is a page in its own Chromium without a window.
type Page struct {
	t   testing.TB
	ctx context.Context

	mu     sync.Mutex
	errors []string
}

// Open starts Chromium and loads a page. Chromium stops at the end of the test. The test is skipped if
// it is not installed. All names below .example lead to 127.0.0.1.
func Open(t testing.TB, url string, width int64) *Page {
	t.Helper()
	bin, err := exec.LookPath("chromium-headless-shell") // it is smaller than chromium, which also works
	if err != nil {
		bin = "chromium"
	}
	testenv.Need(t, bin)
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(bin), chromedp.NoSandbox,
		chromedp.Flag("host-resolver-rules", "MAP *.example 127.0.0.1"), chromedp.Flag("no-proxy-server", true))
	all, stop := chromedp.NewExecAllocator(context.WithoutCancel(t.Context()), options...)
	p := &Page{t: t}
	p.ctx, _ = chromedp.NewContext(all) // chromedp.Cancel ends it
	t.Cleanup(func() {
		p.check(chromedp.Cancel(p.ctx))
		stop()
	})
	p.check(chromedp.Listen(p.ctx, func(e any) {
		switch e := e.(type) {
		case *runtime.EventExceptionThrown:
			p.addError(fmt.Sprintf("line %d: %s %+v", e.ExceptionDetails.LineNumber+1, e.ExceptionDetails.Text, e.ExceptionDetails.Exception))
		case *runtime.EventConsoleAPICalled:
			p.addError(fmt.Sprint(e.Type, e.Args))
		case *log.EventEntryAdded:
			p.addError(e.Entry.Text)
		}
	}))
	p.do(chromedp.EmulateViewport(width, height), chromedp.Navigate(url))
	return p
}

func (p *Page) addError(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.errors = append(p.errors, text)
}

// Messages returns all messages in the console, such as exceptions and violations of the content policy.
func (p *Page) Messages() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.errors)
}

func (p *Page) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *Page) do(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	p.check(chromedp.Do(p.ctx, steps...))
}

// WaitFor waits until a JavaScript expression is true.
func (p *Page) WaitFor(condition string) {
	p.t.Helper()
	for end := time.Now().Add(testenv.Limit); ; time.Sleep(20 * time.Millisecond) {
		ok, err := chromedp.Run(p.ctx, chromedp.Evaluate[bool]("!!("+condition+")"))
		p.check(err)
		if ok {
			return
		}
		if time.Now().After(end) {
			text, err := chromedp.Run(p.ctx, chromedp.Evaluate[string]("document.body.innerText"))
			p.check(err)
			p.t.Fatalf("%s: not within %s. The page shows:\n%s", condition, testenv.Limit, text)
		}
	}
}

// WaitForText waits until the element with this id contains a text.
func (p *Page) WaitForText(id, text string) {
	p.t.Helper()
	p.WaitFor(fmt.Sprintf("document.getElementById(%q)?.textContent.includes(%q)", id, text))
}

// HTML returns the present content of the page.
func (p *Page) HTML() string {
	p.t.Helper()
	html, err := chromedp.Run(p.ctx, chromedp.Evaluate[string]("document.documentElement.outerHTML"))
	p.check(err)
	return html
}

// Click clicks on the first element that a CSS selector finds.
func (p *Page) Click(selector string) {
	p.t.Helper()
	p.do(chromedp.Click(chromedp.CSS(selector)))
}

// Resize changes the width of the page. It returns the number of pixels by which the content is wider.
func (p *Page) Resize(width int64) (overflow int) {
	p.t.Helper()
	p.do(chromedp.EmulateViewport(width, height))
	p.WaitFor(fmt.Sprint("innerWidth === ", width))
	overflow, err := chromedp.Run(p.ctx, chromedp.Evaluate[int]("document.documentElement.scrollWidth - innerWidth"))
	p.check(err)
	return overflow
}

// Capture stores a picture of the whole page if the test runs with -artifacts. scheme is light or dark.
func (p *Page) Capture(name string, width int64, scheme string) {
	if f := flag.Lookup("test.artifacts"); f == nil || f.Value.String() != "true" {
		return
	}
	p.t.Helper()
	_, err := chromedp.Call(p.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
	p.check(err)
	p.Resize(width)
	png, err := chromedp.Run(p.ctx, chromedp.FullScreenshot(100))
	p.check(err)
	p.check(os.WriteFile(filepath.Join(p.t.ArtifactDir(), name+".png"), png, 0o644))
}
