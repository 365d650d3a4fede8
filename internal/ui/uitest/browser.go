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

// startTimeout is long enough for Chromium's first start on a machine that also runs clusters and a compiler.
const startTimeout = 2 * time.Minute

// Browser starts Chromium, which runs until ctx is done or stop is called.
func Browser(ctx context.Context) (browser context.Context, stop context.CancelFunc) {
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.WindowSize(1440, 900), chromedp.StartTimeout(startTimeout))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // Chromium's sandbox does not work as root
	}
	allocator, stopAllocator := chromedp.NewExecAllocator(ctx, options...)
	browser, closeBrowser := chromedp.NewContext(allocator)
	return browser, func() { closeBrowser(); stopAllocator() }
}

// PageErrors collects a page's uncaught exceptions and Content-Security-Policy violations.
type PageErrors struct {
	mu       sync.Mutex
	messages []string
}

// Watch starts the browser if necessary, and records the errors of its page from now on.
func Watch(tab context.Context) (*PageErrors, error) {
	pageErrors := new(PageErrors)
	err := chromedp.Listen(tab, func(event any) {
		pageErrors.mu.Lock()
		defer pageErrors.mu.Unlock()
		switch e := event.(type) {
		case *runtime.EventExceptionThrown:
			pageErrors.messages = append(pageErrors.messages, exceptionText(e.ExceptionDetails))
		case *log.EventEntryAdded:
			if strings.Contains(e.Entry.Text, "Content Security Policy") {
				pageErrors.messages = append(pageErrors.messages, e.Entry.Text)
			}
		}
	})
	if err != nil {
		return nil, fmt.Errorf("start Chromium: %w", err)
	}
	return pageErrors, nil
}

func exceptionText(d *runtime.ExceptionDetails) string {
	if d.Exception != nil {
		return d.Exception.Description
	}
	return d.Text
}

// Err returns the recorded errors, or nil if there are none.
func (p *PageErrors) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.messages) == 0 {
		return nil
	}
	return fmt.Errorf("faults of the page: %s", strings.Join(p.messages, "; "))
}

// Action is a user's action, or a wait for a condition.
type Action = chromedp.Action[chromedp.Void]

// Until waits until a JavaScript expression is true, even across a reload. Its error includes the page's text.
//
// It does not use chromedp.Poll, which builds a function from a string. The page's Content-Security-Policy forbids that.
func Until(expression string) Action {
	wait := `new Promise((done) => { const look = () => (document.readyState !== "loading" && (` + expression + `) ? done(true) : setTimeout(look, 20)); look(); })`
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		waitCtx := ctx
		cancel := context.CancelFunc(func() {})
		if end, ok := ctx.Deadline(); ok {
			waitCtx, cancel = context.WithDeadline(ctx, end.Add(-textTimeout)) // leaves time to read the page's text, because the browser stops when ctx ends
		}
		defer cancel()
		for {
			_, err := chromedp.Evaluate[bool](wait, chromedp.EvalAwaitPromise)(waitCtx, t)
			if err == nil {
				return nil
			}
			if !pageReplaced.MatchString(err.Error()) {
				return fmt.Errorf("wait until %s: %w; the page says: %s", expression, err, pageText(ctx, t))
			}
		}
	})
}

// pageReplaced matches Chromium's errors for a script whose page was reloaded. They have no distinct error code.
var pageReplaced = regexp.MustCompile(`target navigated|context was destroyed|Cannot find (default execution )?context`)

// textTimeout is the time reserved for reading the page's text after a wait has failed.
const textTimeout = 3 * time.Second

// pageText returns the start of the page's visible text.
func pageText(ctx context.Context, t *chromedp.Target) string {
	ctx, cancel := context.WithTimeout(ctx, textTimeout)
	defer cancel()
	out, err := chromedp.Evaluate[string](`document.body.innerText.slice(0, 2000)`)(ctx, t)
	if err != nil {
		return err.Error()
	}
	return strings.Join(strings.Fields(out), " ")
}

// Screen is a viewport size and a color scheme.
type Screen struct {
	Width, Height int64
	Dark          bool
}

// The screens on which a page must display correctly.
var (
	Desktop = Screen{1440, 900, false}
	Night   = Screen{1440, 900, true}
	Laptop  = Screen{1280, 800, false}
	Phone   = Screen{360, 780, false}
)

// On switches the viewport size and color scheme to those of a screen.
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

// Shot saves a screenshot as a PNG file. It does nothing if dir is empty.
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
