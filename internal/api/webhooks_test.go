package api

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
)

// scopedCaller sends requests with a token of acme's, and decodes the response into out.
type scopedCaller func(method, path, body string, out any) (status int)

func (a *securedAgent) withScope(scope auth.Scope) scopedCaller {
	record, secret := auth.New(auth.Token{Role: auth.Tenant, Tenant: "acme", Scope: scope}, [auth.RandomBytes]byte{byte(100 + len(a.records))})
	a.records = append(a.records, record)
	a.gate.Set(a.records)
	return func(method, path, body string, out any) int {
		r := httptest.NewRequest(method, path, strings.NewReader(body))
		w := httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer "+secret)
		r.Header.Set("Content-Type", "application/json")
		a.server.Handler().ServeHTTP(w, r)
		_ = json.Unmarshal(w.Body.Bytes(), out) // out may be nil
		return w.Code
	}
}

func TestWebhooks_EventsDependOnScopeAndCluster(t *testing.T) {
	const ofGangs, ofVideos = "array.ended gang.ended", "video.completed video.failed"
	for _, test := range []struct {
		scope     auth.Scope
		hasVideos bool
		requested string
		status    int
		want      string
	}{
		{"", true, ``, http.StatusOK, ofVideos},
		{"", false, ``, http.StatusOK, ofGangs},
		{auth.ScopeGangs, true, ``, http.StatusOK, ofGangs},
		{auth.ScopeVideos, true, ``, http.StatusOK, ofVideos},
		{"", true, `"video.failed", "gang.ended"`, http.StatusOK, "gang.ended video.failed"},
		{"", false, `"video.failed"`, http.StatusBadRequest, ""},
		{auth.ScopeGangs, true, `"video.failed"`, http.StatusForbidden, ""},
		{auth.ScopeVideos, true, `"gang.ended"`, http.StatusForbidden, ""},
		{auth.ScopeVideos, false, ``, http.StatusForbidden, ""},
	} {
		options := Options{Webhooks: newFakeVideos()}
		if test.hasVideos {
			options.Videos = newFakeVideos()
		}
		call := newSecuredAgentWith(t, options).withScope(test.scope)
		var created client.Webhook
		status := call("POST", "/v1/webhooks", `{"url": "`+hookURL+`", "events": [`+test.requested+`]}`, &created)
		if got := strings.Join(created.Events, " "); status != test.status || got != test.want {
			t.Errorf("%+v: status %d, events %q", test, status, got)
		}
	}
}

func TestWebhooks_ScopeCoversAllEvents(t *testing.T) {
	a := newSecuredAgentWith(t, Options{Videos: newFakeVideos(), Webhooks: newFakeVideos()})
	unscoped := a.withScope("")
	for events, owner := range map[string]auth.Scope{`"gang.ended"`: auth.ScopeGangs, ``: auth.ScopeVideos, `"gang.ended", "video.failed"`: ""} {
		for _, scope := range []auth.Scope{auth.ScopeGangs, auth.ScopeVideos, ""} {
			var created client.Webhook
			unscoped("POST", "/v1/webhooks", `{"url": "`+hookURL+`", "events": [`+events+`]}`, &created)
			call := a.withScope(scope)
			allowed := scope.Allows(owner)
			var list client.WebhookList
			call("GET", "/v1/webhooks", "", &list)
			var sent client.DeliveryList
			call("GET", "/v1/webhooks/deliveries", "", &sent)
			for action, got := range map[string]bool{
				"list":            slices.ContainsFunc(list.Data, func(w client.Webhook) bool { return w.ID == created.ID }),
				"list deliveries": slices.ContainsFunc(sent.Data, func(d client.Delivery) bool { return d.Webhook == created.ID }),
				"resend":          call("POST", "/v1/webhooks/deliveries/evt_1."+created.ID+"/resend", "", nil) == http.StatusAccepted,
				"rotate":          call("POST", "/v1/webhooks/"+created.ID+"/rotate", "", nil) == http.StatusOK,
				"delete":          call("DELETE", "/v1/webhooks/"+created.ID, "", nil) == http.StatusOK,
			} {
				if got != allowed {
					t.Errorf("scope %q, events [%s]: %s is allowed: %t, want the opposite", scope, events, action, got)
				}
			}
		}
	}
}
