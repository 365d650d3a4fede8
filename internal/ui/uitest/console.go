package uitest

import (
	"fmt"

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

// MapDrawn waits until the console has drawn its GPU map.
func MapDrawn() Action { return Until(`performance.getEntriesByName("map-drawn").length > 0`) }
