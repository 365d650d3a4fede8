package uitest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// Tour walks through the page at baseURL + "/ui/" as a first-time user. It creates a video, watches its progress and
// plays it, and then creates and cancels another. It takes as long as the videos do, and ctx limits it.
//
// token is empty if the server has no authentication. Screenshots are saved in the directory shots, unless that is
// empty. afterSteps runs once the page has shown progress, so that a simulated video can wait for that.
func Tour(ctx context.Context, baseURL, token, shots string, afterSteps ...Action) error {
	tab, stop := Browser(ctx)
	defer stop()
	pageErrors, err := Watch(tab)
	if err != nil {
		return err
	}
	completed := "A lighthouse in a storm, waves break over the gallery, take " + rand.Text()[:6]
	cancelled := "The same in calm weather, take " + rand.Text()[:6]
	for _, step := range []struct {
		does string
		how  Action
	}{
		{"open the page", chromedp.Steps(On(Desktop), chromedp.Navigate(strings.TrimSuffix(baseURL, "/")+"/ui/"), SignIn(token))},
		{"read the estimate", chromedp.Steps(Write(completed), Until(`document.getElementById("estimate").textContent !== ""`), Shot(shots, "1-estimate"))},
		{"submit", chromedp.Steps(Submit(), Until(Card(completed)+` !== undefined`), Shot(shots, "2-submitted"))},
		{"see steps", chromedp.Steps(Until(Card(completed)+`.querySelector(".steps:not([hidden])")?.ariaValueNow > 0`), Shot(shots, "3-steps"))},
		{"let the video finish", chromedp.Steps(afterSteps...)},
		{"play the video", chromedp.Steps(Play(completed), Shot(shots, "4-playing"))},
		{"cancel a second video", chromedp.Steps(Write(cancelled), Submit(), Press(cancelled, "cancel"), Until(Card(cancelled)+`.dataset.stage === "cancelled"`), Shot(shots, "5-cancelled"))},
		{"view the page in dark mode", chromedp.Steps(On(Night), Shot(shots, "6-dark"))},
		{"view the page on a phone", chromedp.Steps(On(Phone), Until(`document.documentElement.scrollWidth <= innerWidth`), Shot(shots, "7-phone"))},
	} {
		if err := chromedp.Do(tab, step.how); err != nil {
			return errors.Join(fmt.Errorf("tour of %s: %s: %w", baseURL, step.does, err), pageErrors.Err())
		}
	}
	return pageErrors.Err()
}

// SignIn enters a token in the sign-in form. With an empty token, it waits for the page to be ready without one.
func SignIn(token string) Action {
	if token == "" {
		return Until(`document.activeElement.id === "prompt"`)
	}
	return chromedp.Steps(Until(`document.activeElement.id === "secret"`), chromedp.KeyEvent(token+kb.Enter))
}

// Write fills in a prompt once the page is ready for one.
func Write(prompt string) Action {
	return chromedp.Steps(
		Until(`document.querySelector("#composer:not([hidden]) .main:enabled")`),
		chromedp.Evaluate[chromedp.Void](`document.getElementById("prompt").focus()`),
		chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
			_, err := cdp.Call(ctx, t, input.InsertText, input.InsertTextParams{Text: prompt})
			return err
		}),
	)
}

// Submit presses Ctrl+Enter.
func Submit() Action {
	return chromedp.KeyEvent(kb.Enter, chromedp.KeyModifiers(chromedp.ModifierCtrl))
}

// Card returns a JavaScript expression for the card of the video with the given prompt.
func Card(prompt string) string {
	return fmt.Sprintf(`[...document.querySelectorAll("#videos > li")].find((li) => li.querySelector(".prompt").textContent === %q)`, prompt)
}

// Press waits for a card's button to be visible, and clicks it. action is download, again, edit, cancel, delete, sure,
// keep or close.
func Press(prompt, action string) Action {
	button := fmt.Sprintf(`%s?.querySelector("[data-deed=%s]")`, Card(prompt), action)
	return chromedp.Steps(
		Until(button+`?.checkVisibility()`),
		chromedp.Evaluate[chromedp.Void](button+`.click()`),
	)
}

// Play waits for a video to be available, starts it with the space bar, and waits until playback has advanced.
func Play(prompt string) Action {
	player := Card(prompt) + `.querySelector("video")`
	return chromedp.Steps(
		Until(player+`.checkVisibility() && `+player+`.src !== ""`),
		chromedp.Evaluate[chromedp.Void](player+`.focus()`),
		chromedp.KeyEvent(" "),
		Until(player+`.currentTime > 0.5`),
	)
}
