package webhook

import (
	"net/http"
	"net/url"
)

// DisplayURL returns a URL without the parts that can hold credentials: user, query and fragment.
// It is empty if the URL is invalid.
func DisplayURL(text string) string {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return ""
	}
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path, RawPath: u.RawPath}).String()
}

// redirectTarget returns the DisplayURL of a response's Location, which may be relative, or "".
func redirectTarget(response *http.Response) string {
	target, err := response.Location()
	if err != nil {
		return ""
	}
	return DisplayURL(target.String())
}

// Summary returns the reason why an attempt failed. Unlike Err, it may be shown to the tenant.
func (r Result) Summary() string {
	switch {
	case r.Status == 0:
		return "no response"
	case r.Status/100 != 3:
		return "refused"
	case r.Redirect == "":
		return "redirects are not followed"
	}
	return "redirects are not followed: redirected to " + r.Redirect
}
