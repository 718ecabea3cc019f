package console_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/aquifer-fleet/aquifer/e2e/internal/browser"
)

// patience bounds each wait for the browser. Only a failing test waits that long.
const patience = time.Minute

// page is the console in a headless Chromium that can reach only the loopback interface.
type page struct {
	t   *testing.T
	ctx context.Context
}

func openConsole(n *testNode, fragment string) page {
	n.t.Helper()
	return page{n.t, browser.Open(n.t, n.url+"/console/"+fragment)}
}

// evaluate returns the value of a JavaScript expression, which may use await.
func evaluate[T any](p page, expression string) T {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, 2*patience)
	defer cancel()
	value, err := chromedp.Run(ctx, chromedp.Evaluate[T]("(async () => ("+expression+"))()", chromedp.EvalAwaitPromise))
	if err != nil {
		p.t.Fatalf("%s: %v", expression, err)
	}
	return value
}

// waitFor waits until a JavaScript expression is true.
func (p page) waitFor(condition string) {
	p.t.Helper()
	met := evaluate[bool](p, fmt.Sprintf(`(async () => {
		for (const end = Date.now() + %d; Date.now() < end; await new Promise((wake) => setTimeout(wake, 20))) {
			if (%s) return true;
		}
		return false;
	})()`, patience.Milliseconds(), condition))
	if !met {
		p.t.Fatalf("never true: %s\nThe page shows:\n%s", condition, p.text())
	}
}

func (p page) text() string { return evaluate[string](p, "document.body.innerText") }

// see waits until the page shows each text.
func (p page) see(texts ...string) {
	p.t.Helper()
	for _, text := range texts {
		p.waitFor(fmt.Sprintf("document.body.innerText.includes(%q)", text))
	}
}

func (p page) visit(fragment string) {
	p.t.Helper()
	evaluate[string](p, fmt.Sprintf("location.hash = %q", fragment))
}

func (p page) focus(selector string) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf("(document.querySelector(%q)?.focus(), document.activeElement.matches(%[1]q))", selector))
}

// keys types into the focused element. "\r" is Enter.
func (p page) keys(keys string) {
	p.t.Helper()
	check(p.t, chromedp.Do(p.ctx, chromedp.KeyEvent(keys)))
}

// press activates a button or a link with the keyboard.
func (p page) press(selector string) {
	p.t.Helper()
	p.focus(selector)
	p.keys("\r")
}

// act opens the dialog of an action on the job list, and waits until it shows each text.
func (p page) act(label string, texts ...string) {
	p.t.Helper()
	p.press(fmt.Sprintf("#view button[data-key=%q]", label))
	p.see(texts...)
}

// confirm submits the open dialog, and waits until the page shows each text.
func (p page) confirm(texts ...string) {
	p.t.Helper()
	p.press("dialog button:last-child")
	p.see(texts...)
}

// tile returns an expression for the text of a figure on the overview.
func tile(label string) string {
	return fmt.Sprintf(`document.querySelector('.tiles [data-key=%q] dd')?.innerText`, label)
}
