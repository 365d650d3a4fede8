package uitest

import (
	"context"
	"fmt"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// Shows waits until the text is visible in an element that the selector matches.
func Shows(selector, text string) Action {
	return Until(fmt.Sprintf(`[...document.querySelectorAll(%q)].some((e) => e.innerText.includes(%q))`, selector, text))
}

// Absent waits until no element matches the selector.
func Absent(selector string) Action {
	return Until(fmt.Sprintf(`!document.querySelector(%q)`, selector))
}

// Click waits for a link or button within scope whose text starts with label, and clicks it.
// Both happen in one task, so that a refresh cannot come between them.
func Click(scope, label string) Action {
	return Until(fmt.Sprintf(`[...document.querySelectorAll(%q)].some((e) => e.innerText.startsWith(%q) && (e.click(), true))`,
		scope+" :is(a, button:enabled, summary)", label))
}

// Type focuses an element, selects any text in it, and sends keys.
func Type(selector, keys string) Action {
	return chromedp.Steps(
		Until(fmt.Sprintf(`[...document.querySelectorAll(%q)].some((e) => (e.focus(), e.select?.(), true))`, selector)),
		chromedp.KeyEvent(keys),
	)
}

// Confirm submits the open dialog, and waits until it has closed.
func Confirm() Action {
	return chromedp.Steps(Type("dialog [type=submit]", kb.Enter), Absent("dialog"))
}

// MapDrawn waits until the current page has drawn its GPU map, which gives the canvas a height.
// That happens a frame after the legend appears, and until then keys have nothing to select.
func MapDrawn() Action { return Until(`document.querySelector(".map canvas")?.style.height`) }

// FitsScreen waits until neither the page nor any of its tables needs horizontal scrolling.
func FitsScreen() Action {
	return Until(`[document.documentElement, ...document.querySelectorAll(".scroll")].every((e) => e.scrollWidth <= e.clientWidth)`)
}

// DownloadTo makes the browser save downloads in dir.
func DownloadTo(dir string) Action {
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		_, err := cdp.Call(ctx, t, browser.SetDownloadBehavior, browser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: dir})
		return err
	})
}

// ClickAt clicks with the mouse on whatever is at the center of an element.
func ClickAt(selector string) Action {
	center := fmt.Sprintf(`((r) => [r.x + r.width / 2, r.y + r.height / 2])(document.querySelector(%q).getBoundingClientRect())`, selector)
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		at, err := chromedp.Evaluate[[2]float64](center)(ctx, t)
		if err == nil {
			_, err = chromedp.MouseClickXY(at[0], at[1])(ctx, t)
		}
		return err
	})
}
