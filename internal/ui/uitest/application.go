package uitest

import (
	"context"
	_ "embed" // for application.html
	"io"
	"net/http"
	"net/url"

	"github.com/chromedp/chromedp"
)

//go:embed application.html
var application string

// ServeApplication serves a third party's page that creates, follows and plays a video.
func ServeApplication(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = io.WriteString(w, application) // a failure shows in the browser
}

// RunApplication opens the page of ServeApplication at an origin, in a tab from Browser. It returns "played", or "STEP: ERROR".
func RunApplication(tab context.Context, origin, api, token, prompt string) (result string, err error) {
	const text = `document.getElementById("result")?.textContent`
	arguments := url.Values{"api": {api}, "token": {token}, "prompt": {prompt}}
	err = chromedp.Do(tab, chromedp.Navigate(origin+"/#"+arguments.Encode()), Until(text),
		chromedp.Func(func(ctx context.Context, t *chromedp.Target) (err error) {
			result, err = chromedp.Evaluate[string](text)(ctx, t)
			return err
		}))
	return result, err
}
