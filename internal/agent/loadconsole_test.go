package agent

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/gangd/gangd/internal/ui/uitest"
)

var (
	loadConsoles = flag.Int("load.consoles", 0, "consoles that are open in Chromium during the submissions: in turn on the map, the queue and the utilization map")
	loadShots    = flag.String("load.shots", "", "write screenshots of the consoles to `DIR`")
)

// consolePages are opened in turn.
var consolePages = []struct {
	name, path string
	drawn      uitest.Action
}{
	{"map", "/ui/cluster", uitest.MapDrawn()},
	{"queue", "/ui/cluster/gangs?phase=pending", uitest.Shows("h1", "Gangs")},
	{"utilization", "/ui/cluster?color=utilization", uitest.MapDrawn()},
}

// openConsoles opens the consoles and logs their draw times. The function that it returns checks that
// they stayed live, and closes them.
func (b *loadBench) openConsoles() (closeAll func()) {
	if *loadConsoles == 0 {
		return func() {}
	}
	b.deprioritizeBrowser()
	browser, closeBrowser := uitest.Browser(context.Background())
	b.t.Cleanup(closeBrowser)
	if _, err := uitest.Watch(browser); err != nil {
		b.t.Fatal(err)
	}
	checks := make([]func() int, *loadConsoles)
	for i := range checks {
		checks[i] = b.openConsole(browser, i)
	}
	return func() {
		var refreshes []int
		for _, check := range checks {
			refreshes = append(refreshes, check())
		}
		b.t.Logf("refreshes of each console: %v", refreshes)
		closeBrowser()
	}
}

func (b *loadBench) openConsole(browser context.Context, i int) (refreshes func() int) {
	tab, closeTab := chromedp.NewContext(browser, chromedp.WithNewBrowserContext()) // a separate window, with an empty cache
	b.t.Cleanup(closeTab)
	pageErrors, err := uitest.Watch(tab)
	if err != nil {
		b.t.Fatal(err)
	}
	page := consolePages[i%len(consolePages)]
	const nextFrame = `new Promise((done) => requestAnimationFrame(() => setTimeout(() => done(Math.round(performance.now())))))`
	millis := b.evaluateAfter(tab, nextFrame, uitest.On(uitest.Desktop), chromedp.Navigate(b.address+page.path), page.drawn)
	b.t.Logf("console %d drew the %s %s after navigation began", i+1, page.name, time.Duration(millis)*time.Millisecond)
	b.evaluateAfter(tab, `performance.setResourceTimingBufferSize(100_000), 0`)
	return func() int {
		steps := []uitest.Action{uitest.Until(`!document.hidden`), uitest.Shows("#session", "Live")}
		if i < len(consolePages) {
			steps = append(steps, uitest.Shot(*loadShots, page.name))
		}
		if err := pageErrors.Err(); err != nil {
			b.t.Error(err)
		}
		return b.evaluateAfter(tab, `performance.getEntriesByName(origin + "/v1/console/summary").length`, steps...)
	}
}

func (b *loadBench) evaluateAfter(tab context.Context, expression string, steps ...uitest.Action) (result int) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(tab, testTimeout)
	defer cancel()
	evaluate := chromedp.Func(func(ctx context.Context, target *chromedp.Target) (err error) {
		result, err = chromedp.Evaluate[int](expression, chromedp.EvalAwaitPromise)(ctx, target)
		return err
	})
	if err := chromedp.Do(ctx, chromedp.Steps(append(steps, evaluate)...)); err != nil {
		b.t.Fatal(err)
	}
	return result
}

// deprioritizeBrowser runs Chromium at the lowest priority. In production, browsers take no CPU time
// from the agent or the nodes.
func (b *loadBench) deprioritizeBrowser() {
	binary, err := exec.LookPath("chromium")
	if err != nil {
		b.t.Fatal(err)
	}
	dir := b.t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "chromium"), fmt.Appendf(nil, "#!/bin/sh\nexec chrt --idle 0 %q \"$@\"\n", binary), 0o700); err != nil {
		b.t.Fatal(err)
	}
	b.t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}
