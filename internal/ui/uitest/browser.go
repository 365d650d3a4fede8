package uitest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// startTimeout allows for a first start on a machine that also runs clusters and a compiler.
const startTimeout = 2 * time.Minute

// Browser starts a Chromium. It ends with ctx, or when it is closed.
func Browser(ctx context.Context) (browser context.Context, closed context.CancelFunc) {
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.WindowSize(1440, 900), chromedp.StartTimeout(startTimeout))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // it refuses to start as root with one
	}
	started, stop := chromedp.NewExecAllocator(ctx, options...)
	browser, closeBrowser := chromedp.NewContext(started)
	return browser, func() { closeBrowser(); stop() }
}

// Faults are what a page did that none should: exceptions that nobody caught, and what its
// Content-Security-Policy had to stop.
type Faults struct {
	mu    sync.Mutex
	found []string
}

// Watch starts the browser, if it does not run yet, and notes the faults of its page from now on.
func Watch(tab context.Context) (*Faults, error) {
	f := new(Faults)
	err := chromedp.Listen(tab, func(event any) {
		f.mu.Lock()
		defer f.mu.Unlock()
		switch e := event.(type) {
		case *runtime.EventExceptionThrown:
			f.found = append(f.found, fault(e.ExceptionDetails))
		case *log.EventEntryAdded:
			if strings.Contains(e.Entry.Text, "Content Security Policy") {
				f.found = append(f.found, e.Entry.Text)
			}
		}
	})
	if err != nil {
		return nil, fmt.Errorf("start Chromium: %w", err)
	}
	return f, nil
}

func fault(d *runtime.ExceptionDetails) string {
	if d.Exception != nil {
		return d.Exception.Description
	}
	return d.Text
}

// Err is nil where there were no faults.
func (f *Faults) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.found) == 0 {
		return nil
	}
	return fmt.Errorf("faults of the page: %s", strings.Join(f.found, "; "))
}

// Action is something that a person does, or waits for.
type Action = chromedp.Action[chromedp.Void]

// Until waits until a JavaScript expression holds, also across a reload. Its error has what the page said instead.
//
// The page's policy forbids the function that chromedp.Poll makes of a text.
func Until(expression string) Action {
	wait := `new Promise((done) => { const look = () => (document.readyState !== "loading" && (` + expression + `) ? done(true) : setTimeout(look, 20)); look(); })`
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		waiting := ctx
		cancel := context.CancelFunc(func() {})
		if end, ok := ctx.Deadline(); ok {
			waiting, cancel = context.WithDeadline(ctx, end.Add(-textTimeout)) // the browser ends with ctx
		}
		defer cancel()
		for {
			_, err := chromedp.Evaluate[bool](wait, chromedp.EvalAwaitPromise)(waiting, t)
			if err == nil {
				return nil
			}
			if !pageReplaced.MatchString(err.Error()) {
				return fmt.Errorf("wait until %s: %w; the page says: %s", expression, err, text(ctx, t))
			}
		}
	})
}

// pageReplaced matches Chromium's errors for a script whose page is loaded again. They have no code of their own.
var pageReplaced = regexp.MustCompile(`target navigated|context was destroyed|Cannot find (default execution )?context`)

// textTimeout is kept free for asking what the page said when a wait was in vain.
const textTimeout = 3 * time.Second

// text is what can be read on the page.
func text(ctx context.Context, t *chromedp.Target) string {
	ctx, cancel := context.WithTimeout(ctx, textTimeout)
	defer cancel()
	out, err := chromedp.Evaluate[string](`document.body.innerText.slice(0, 2000)`)(ctx, t)
	if err != nil {
		return err.Error()
	}
	return strings.Join(strings.Fields(out), " ")
}

// Screen is how a person looks at the page.
type Screen struct {
	Width, Height int64
	Dark          bool
}

// Screens that a page must look well on.
var (
	Desktop = Screen{1440, 900, false}
	Night   = Screen{1440, 900, true}
	Phone   = Screen{360, 780, false}
)

// On changes the screen.
func On(s Screen) Action {
	scheme := "light"
	if s.Dark {
		scheme = "dark"
	}
	return chromedp.Steps(
		chromedp.EmulateViewport(s.Width, s.Height),
		chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
			_, err := cdp.Call(ctx, t, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
				Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
			})
			return err
		}),
	)
}

// Shot writes what is on the screen to a PNG file, or nothing where dir is empty.
func Shot(dir, name string) Action {
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		if dir == "" {
			return nil
		}
		png, err := chromedp.CaptureScreenshot()(ctx, t)
		if err != nil {
			return fmt.Errorf("take the screenshot %s: %w", name, err)
		}
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644)
	})
}
