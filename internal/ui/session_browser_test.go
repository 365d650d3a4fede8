//go:build browser

package ui

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/ui/uitest"
)

// withTenants returns a server with authentication, on which the tenants "first" and "second" each have a video.
func withTenants(t *testing.T) *fakeServer {
	s := newFakeServer(t, time.Hour)
	s.locked(func() {
		s.tokens = map[string]client.Token{
			"secret-first":    {ID: "1", Role: client.RoleTenant, Tenant: "first"},
			"secret-second":   {ID: "2", Role: client.RoleTenant, Tenant: "second"},
			"secret-videos":   {ID: "3", Role: client.RoleTenant, Tenant: "first", Scope: client.ScopeVideos},
			"secret-gangs":    {ID: "4", Role: client.RoleTenant, Tenant: "first", Scope: client.ScopeGangs},
			"secret-viewer":   {ID: "5", Role: client.RoleViewer},
			"secret-operator": {ID: "6", Role: client.RoleOperator},
		}
		for tenant, prompt := range map[string]string{"first": "A private kite", "second": "A balloon"} {
			s.add(object{"prompt": prompt, "tenant": tenant, "status": "completed", "stage": "succeeded"}).fixed = true
		}
	})
	return s
}

func (s *fakeServer) revoke(secret string) { s.locked(func() { delete(s.tokens, secret) }) }

func script(format string, args ...any) uitest.Action {
	return chromedp.Evaluate[chromedp.Void](fmt.Sprintf(format, args...))
}

// awaitNoPrivateData waits until no element, hidden or not, and no storage holds any data of the tenant "first".
var awaitNoPrivateData = uitest.Until(`document.readyState === "complete" &&
	!/private|secret-first/.test([document.body.textContent, ...Object.values(sessionStorage),
		...[...document.querySelectorAll("input, textarea")].map((field) => field.value)].join())`)

// awaitStoredSecret waits until session storage holds exactly the secret, and nothing is stored elsewhere.
func awaitStoredSecret(secret string) uitest.Action {
	return uitest.Until(fmt.Sprintf(`Object.values(sessionStorage).join() === %q && localStorage.length === 0 && document.cookie === ""`, secret))
}

func checkNoSecretInHistory(t *testing.T) uitest.Action {
	return chromedp.Func(func(ctx context.Context, page *chromedp.Target) error {
		history, err := chromedp.NavigationEntries()(ctx, page)
		for _, entry := range history.Entries {
			if strings.Contains(entry.URL, "secret") {
				t.Errorf("the browser history has a secret in %s", entry.URL)
			}
		}
		return err
	})
}

func TestSession_SignInAndOut(t *testing.T) {
	do := openPage(t, withTenants(t))
	do(uitest.SignIn("wrong"), uitest.Shows("#token-error", "not valid"), awaitStoredSecret(""), uitest.Shot(screenshotDir("session"), "invalid"),
		uitest.SignIn("secret-first"), uitest.Shows("#account", "Tenant first"), uitest.Until(uitest.Card("A private kite")), awaitStoredSecret("secret-first"),
		uitest.Write("A private draft"), uitest.Shot(screenshotDir("session"), "tenant"),
		uitest.On(uitest.Phone), uitest.Shot(screenshotDir("session"), "phone"), uitest.On(uitest.Desktop),
		uitest.Click("#account", "Sign out"), uitest.Shows("#token:not([hidden])", "Access token"), awaitNoPrivateData, awaitStoredSecret(""),
		uitest.Absent("#token-error:not([hidden]), #account:not([hidden])"))
}

func TestSession_NoAccountWithoutAuthentication(t *testing.T) {
	openPage(t, newFakeServer(t, time.Hour))(uitest.SignIn(""), uitest.Absent("#account:not([hidden])"))
}

func TestSession_LeaksNoDataToTheNextToken(t *testing.T) {
	for name, end := range map[string]func(*fakeServer, func(...uitest.Action)){
		"revoked while idle": func(s *fakeServer, do func(...uitest.Action)) {
			s.revoke("secret-first")
			do(uitest.Shows("#token-error", "revoked"), awaitNoPrivateData, uitest.SignIn("secret-second"))
		},
		"revoked before a submission": func(s *fakeServer, do func(...uitest.Action)) {
			s.revoke("secret-first")
			do(uitest.Submit(), uitest.SignIn("secret-second"))
		},
		"signed out during retries": func(s *fakeServer, do func(...uitest.Action)) {
			s.locked(func() { s.refusals["POST /v1/videos"] = refusal{503, "no leader is known", ""} })
			do(uitest.Submit(), awaitVisible("#composer .waiting"), uitest.Click("#account", "Sign out"))
			s.locked(func() { clear(s.refusals) })
			do(uitest.SignIn("secret-second"))
		},
		"link during retries": func(s *fakeServer, do func(...uitest.Action)) {
			s.locked(func() { s.refusals["POST /v1/videos"] = refusal{503, "no leader is known", ""} })
			do(uitest.Submit(), awaitVisible("#composer .waiting"), script(`location.hash = "token=secret-second"`), uitest.Shows("#account", "second"))
			s.locked(func() { clear(s.refusals) })
		},
		"back from the console": func(s *fakeServer, do func(...uitest.Action)) {
			do(script(`location.assign("/ui/cluster/shares")`), uitest.Click("#session", "Sign out"), uitest.SignIn("secret-second"),
				uitest.Shows("#session", "Live"), script(`history.back()`))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := withTenants(t)
			picture := filepath.Join(t.TempDir(), "private.jpg")
			if err := os.WriteFile(picture, s.thumbnail, 0o600); err != nil {
				t.Fatal(err)
			}
			do := openPage(t, s)
			do(uitest.SignIn("secret-first"), uitest.Until(uitest.Card("A private kite")), uitest.Write("A private draft"),
				chromedp.SetUploadFiles(chromedp.ID("input_reference"), []string{picture}))
			end(s, do)
			do(uitest.Shows("#account", "Tenant second"), uitest.Until(uitest.Card("A balloon")), awaitNoPrivateData,
				uitest.Write("A boat"), uitest.Submit(), uitest.Until(uitest.Card("A boat")))
			s.locked(func() {
				if made := s.videos[2].fields; len(s.videos) != 3 || made["prompt"] != "A boat" || made["input_reference"] != nil {
					t.Errorf("%d videos were made, starting with %v; want only the boat", len(s.videos)-2, made)
				}
			})
		})
	}
}

func TestSession_KeepsTokenWithoutVideoAccessUntilReplaced(t *testing.T) {
	do := openPage(t, withTenants(t))
	do(uitest.SignIn("secret-viewer"), uitest.Shows("#token-error", "viewer"), awaitStoredSecret("secret-viewer"), uitest.Shot(screenshotDir("session"), "viewer"),
		uitest.SignIn("secret-gangs"), uitest.Shows("#token-error", "scope"),
		uitest.SignIn("secret-second"), uitest.Until(uitest.Card("A balloon")))
}

func TestSession_ConsoleKeepsVideoScopedToken(t *testing.T) {
	do := openPage(t, withTenants(t))
	do(uitest.SignIn("secret-videos"), uitest.Until(uitest.Card("A private kite")), uitest.Click(".mark", "Console"),
		uitest.Shows(".sign-in", "scope"), uitest.Shot(screenshotDir("session"), "console-scope"),
		uitest.Click(".sign-in", "Go to the video page"), uitest.Until(uitest.Card("A private kite")))
}

func TestSession_RevocationClosesConsoleDialog(t *testing.T) {
	s := withTenants(t)
	do := openPage(t, s)
	do(chromedp.Navigate(s.URL+"/ui/cluster/shares#token=secret-operator"), uitest.Click("#session", "?"), uitest.Shows("dialog", "Keyboard"))
	s.revoke("secret-operator")
	do(uitest.Shows("h1", "Sign in"), uitest.Absent("dialog, table"), awaitStoredSecret(""), uitest.SignIn("secret-second"), uitest.Shows("#session", "Live"))
}

func TestSession_SignsInFromURLFragment(t *testing.T) {
	for page, signedIn := range map[string]uitest.Action{
		"/ui/": chromedp.Steps(uitest.Shows("#account", "Operator"), uitest.Shows(".line", "Tenant first"), uitest.Shows(".line", "Tenant second"),
			uitest.Shot(screenshotDir("session"), "operator")),
		"/ui/cluster/shares?tier=a": uitest.Shows("#session", "Live"),
	} {
		for tab, prepare := range map[string]func(url string) uitest.Action{
			"new": func(string) uitest.Action { return chromedp.Navigate("about:blank") },
			"at the form": func(url string) uitest.Action {
				return chromedp.Steps(chromedp.Navigate(url), uitest.Until(`document.activeElement.id === "secret"`))
			},
			"with a stale token": func(string) uitest.Action {
				return chromedp.Steps(uitest.Until(`document.activeElement.id === "secret"`),
					script(`sessionStorage.setItem("gangd-token", "stale")`), chromedp.Navigate("about:blank"))
			},
		} {
			t.Run(page+" "+tab, func(t *testing.T) {
				s := withTenants(t)
				url := s.URL + page
				openPage(t, s)(prepare(url), script(`location.assign(%q)`, url+"#token=secret-operator"), signedIn, awaitStoredSecret("secret-operator"),
					uitest.Until(fmt.Sprintf(`location.href === %q`, url)), checkNoSecretInHistory(t))
			})
		}
	}
}
