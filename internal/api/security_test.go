package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/auth/audit"
	"github.com/gangd/gangd/internal/auth/connlimit"
	"github.com/gangd/gangd/internal/auth/tokens"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// These tests make unauthorized and hostile requests. SECURITY.md has the threat model.

const (
	ourGang     = gang.ID("ours-00000000")
	theirGang   = gang.ID("theirs-00000000")
	missingGang = gang.ID("fresh-00000000") // does not exist
)

// auditLog records the audit entries.
type auditLog struct {
	mu      sync.Mutex
	entries []audit.Entry
}

func (l *auditLog) Write(e audit.Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, e)
}

func (l *auditLog) last(t *testing.T) audit.Entry {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.entries) == 0 {
		t.Fatal("the audit log is empty")
	}
	return l.entries[len(l.entries)-1]
}

// securedAgent is an agent with authentication, and with two tenants that have one gang each.
type securedAgent struct {
	*fakeScheduler
	url      string
	server   *Server
	gate     *tokens.Gate
	records  []auth.Record
	auditLog *auditLog
	// These are token secrets: an operator's, those of the tenants acme and other, and a node's. acme owns ourGang,
	// and other owns theirGang.
	operator, acme, other, node string
}

func newSecuredAgent(t testing.TB, adjust ...func(*Server)) *securedAgent {
	t.Helper()
	return newSecuredAgentWith(t, Options{}, adjust...)
}

// newSecuredAgentWith is like newSecuredAgent, with more options. It overwrites the options for the scheduler, the
// stores, authentication and the audit log.
func newSecuredAgentWith(t testing.TB, o Options, adjust ...func(*Server)) *securedAgent {
	t.Helper()
	a := &securedAgent{auditLog: new(auditLog), operator: strings.Repeat("op", 20)}
	file := filepath.Join(t.TempDir(), "operator.token")
	if err := os.WriteFile(file, []byte(a.operator), 0o600); err != nil {
		t.Fatal(err)
	}
	var err error
	a.gate, err = tokens.New(file, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	for i, token := range []struct {
		of     auth.Token
		secret *string
	}{
		{auth.Token{Role: auth.Tenant, Tenant: "acme"}, &a.acme},
		{auth.Token{Role: auth.Tenant, Tenant: "other"}, &a.other},
		{auth.Token{Role: auth.Node, Node: "dgx-07"}, &a.node},
	} {
		record, secret := auth.New(token.of, [auth.RandomBytes]byte{byte(i + 1)})
		a.records = append(a.records, record)
		*token.secret = secret
	}
	a.gate.Set(a.records)
	artifact := &gang.Artifact{Key: "k", SHA256: "s"}
	a.fakeScheduler = &fakeScheduler{gangs: []ganginfo.Status{
		{Record: gang.Record{ID: ourGang, Tenant: "acme", State: gang.Queued, GPUs: 8, Artifact: artifact, Thumbnail: artifact}},
		{Record: gang.Record{ID: theirGang, Tenant: "other", State: gang.Queued, GPUs: 8, Artifact: artifact, Thumbnail: artifact}},
	}, watch: make(chan ganginfo.Status)}
	o.Scheduler = a.fakeScheduler
	o.Blobs = fakeBlobs{"k": "moov"}
	o.Registry = prometheus.NewRegistry()
	o.Log = hclog.NewNullLogger()
	o.Gate = a.gate
	o.Audit = a.auditLog
	o.Logs, o.Uploads = tempStores(t)
	o.Runs = fakeRuns{}
	a.server, err = New(o)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range adjust {
		f(a.server)
	}
	ts := httptest.NewServer(a.server.Handler())
	t.Cleanup(ts.Close)
	a.url = ts.URL
	return a
}

func (a *securedAgent) call(t *testing.T, secret, method, path, body string, headers ...string) (int, string) {
	t.Helper()
	if secret != "" {
		headers = append(headers, "Authorization", "Bearer "+secret)
	}
	response, text := call(t, method, a.url+path, "application/json", body, headers...)
	return response.StatusCode, text
}

// bodyOf returns a valid request body for a route.
func bodyOf(rt rest.Route) string {
	switch rt.Path {
	case "/v1/gangs":
		return seaJSON
	case "/v1/gangs/{id}/pause", "/v1/gangs/{id}/save-and-cancel":
		return "{}"
	case "/v1/gangs/{id}/reorder":
		return `{"to": "first"}`
	case "/v1/tokens":
		return `{"role": "operator"}`
	case "/v1/maintenance/{name}":
		return `{"from_ms": 1, "until_ms": 2}`
	}
	return ""
}

// Each route declares its access level. Any other caller is refused, and changes nothing.
func TestRoutes_EnforceTheirAccessLevel(t *testing.T) {
	service := newFakeVideos()
	a := newSecuredAgentWith(t, Options{Videos: service, Webhooks: service, Page: http.NotFoundHandler()})
	var routes sync.WaitGroup // concurrently, because the gate waits briefly for each unknown token to be replicated
	for _, rt := range a.server.routeTable {
		routes.Go(func() { a.checkRefusals(t, rt) })
	}
	routes.Wait()
	if len(a.gangs) != 2 || len(a.tokens) > 0 || len(a.windows) > 0 || len(service.all) > 0 || len(service.endpoints) > 0 {
		t.Errorf("a refused request changed state: %+v, %+v", a.fakeScheduler, service)
	}
}

func (a *securedAgent) checkRefusals(t *testing.T, rt rest.Route) {
	path := strings.NewReplacer("{id}", string(missingGang), "{name}", "n", "{gpu}", "g").Replace(rt.Path)
	for caller, secret := range map[string]string{"a caller without a token": "", "a wrong token": a.acme[:len(a.acme)-1] + "v", "a node": a.node, "a tenant": a.acme} {
		want := http.StatusUnauthorized
		switch {
		case rt.Access == rest.Public, rt.Access != rest.Operators && rt.Access != rest.Viewers && caller == "a tenant":
			continue
		case caller == "a node", caller == "a tenant":
			want = http.StatusForbidden
		}
		status, body := a.call(t, secret, rt.Method, path, bodyOf(rt))
		if status != want || decodeError(t, body).Message == "" {
			t.Errorf("%s %s by %s: %d, want %d: %s", rt.Method, rt.Path, caller, status, want, body)
		}
		if code := decodeError(t, body).Code; want == http.StatusForbidden && code != client.CodeForbidden {
			t.Errorf("%s %s by %s: code %s, want forbidden", rt.Method, rt.Path, caller, code)
		}
	}
}

// On every route, another tenant's gang gets the same response as a gang that does not exist.
func TestRoutes_AnotherTenantsGangIsNotFound(t *testing.T) {
	a := newSecuredAgent(t)
	for _, rt := range a.server.routeTable {
		if !strings.Contains(rt.Path, "/gangs/{id}") {
			continue
		}
		t.Run(rt.Method+" "+rt.Path, func(t *testing.T) {
			a.watch = nil // otherwise the fake scheduler watches any ID
			request := func(id gang.ID) (int, string) {
				status, body := a.call(t, a.acme, rt.Method, strings.Replace(rt.Path, "{id}", string(id), 1), bodyOf(rt))
				return status, strings.ReplaceAll(body, string(id), "ID")
			}
			status, body := request(theirGang)
			if missingStatus, missingBody := request(missingGang); status != http.StatusNotFound || missingStatus != status || missingBody != body {
				t.Errorf("another tenant's gang: %d %s\na missing gang: %d %s\nwant the same 404", status, body, missingStatus, missingBody)
			}
		})
	}
	if g := a.gangs[1]; g.State != gang.Queued || g.Held || len(a.reorders) > 0 {
		t.Errorf("the other tenant's gang was changed: %+v, reordered %v", g, a.reorders)
	}
}

func TestList_ShowsATenantOnlyItsOwnGangs(t *testing.T) {
	a := newSecuredAgent(t)
	for _, query := range []string{"", "?tenant=other", "?prefix=theirs", "?tenant=acme"} {
		_, body := a.call(t, a.acme, "GET", "/v1/gangs"+query, "")
		if strings.Contains(body, string(theirGang)) || strings.Contains(body, string(ourGang)) != (query == "" || query == "?tenant=acme") {
			t.Errorf("%q: %s, want only the caller's matching gangs", query, body)
		}
	}
	if _, body := a.call(t, a.acme, "GET", "/v1/shares", ""); strings.Contains(body, `"name":"a"`) {
		t.Errorf("a tenant sees other tenants' shares: %s", body)
	}
	if _, body := a.call(t, a.operator, "GET", "/v1/gangs", ""); !strings.Contains(body, string(theirGang)) || !strings.Contains(body, string(ourGang)) {
		t.Errorf("an operator sees %s, want the gangs of both tenants", body)
	}
}

func TestSubmit_TenantMaySubmitOnlyForItself(t *testing.T) {
	a := newSecuredAgent(t)
	submit := func(secret, tenant string) (int, string) {
		body := strings.Replace(seaJSON, "}", tenant+"}", 1)
		status, text := a.call(t, secret, "POST", "/v1/gangs", body)
		return status, text
	}
	if status, body := submit(a.acme, `, "tenant": "other"`); status != 422 || *decodeError(t, body).Param != "tenant" {
		t.Errorf("submission for another tenant = %d %s, want 422", status, body)
	}
	for _, c := range []struct{ secret, file, want string }{
		{a.acme, "", "acme"}, {a.acme, `, "tenant": "acme"`, "acme"}, {a.operator, `, "tenant": "other"`, "other"}, {a.operator, "", "default"},
	} {
		if status, body := submit(c.secret, c.file); status != 201 || a.gangs[len(a.gangs)-1].Tenant != c.want {
			t.Errorf("with %q: %d %s, want a gang of tenant %s", c.file, status, body, c.want)
		}
	}
}

// Reordering before another tenant's gang must not reveal that the gang exists.
func TestReorder_DoesNotRevealAnotherTenantsGang(t *testing.T) {
	a := newSecuredAgent(t)
	path := "/v1/gangs/" + string(ourGang) + "/reorder"
	for _, before := range []gang.ID{theirGang, missingGang} {
		if status, body := a.call(t, a.acme, "POST", path, fmt.Sprintf(`{"before": %q}`, before)); status != 404 || len(a.reorders) > 0 {
			t.Errorf("reorder before %s = %d %s, want 404", before, status, body)
		}
	}
	if status, body := a.call(t, a.acme, "POST", path, `{"to": "first"}`); status != 200 {
		t.Errorf("reorder within the tenant's own gangs = %d %s, want 200", status, body)
	}
}

// openEventStream starts a gang's event stream.
func (a *securedAgent) openEventStream(t *testing.T, secret string, id gang.ID) (*http.Response, context.CancelFunc) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, "GET", a.url+"/v1/gangs/"+string(id)+"/events", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+secret)
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { response.Body.Close() })
	return response, cancel
}

func TestStream_EndsWhenItsTokenIsRevoked(t *testing.T) {
	a := newSecuredAgent(t)
	stream, _ := a.openEventStream(t, a.acme, ourGang)
	if stream.StatusCode != 200 {
		t.Fatalf("stream status = %d, want 200", stream.StatusCode)
	}
	a.gate.Set(a.records[1:])
	if _, err := io.ReadAll(stream.Body); err != nil {
		t.Errorf("the stream did not end after its token was revoked: %v", err)
	}
	if status, _ := a.call(t, a.acme, "GET", "/v1/gangs", ""); status != 401 {
		t.Errorf("status with the revoked token = %d, want 401", status)
	}
}

func TestStreams_AreLimitedPerToken(t *testing.T) {
	a := newSecuredAgent(t, func(s *Server) { s.streams = connlimit.New(2) })
	a.openEventStream(t, a.acme, ourGang)
	_, release := a.openEventStream(t, a.acme, ourGang)
	if response, _ := a.openEventStream(t, a.acme, ourGang); response.StatusCode != 429 || response.Header.Get("Retry-After") == "" {
		t.Errorf("the third stream got %d, want 429 with Retry-After", response.StatusCode)
	}
	if response, _ := a.openEventStream(t, a.other, theirGang); response.StatusCode != 200 {
		t.Errorf("another tenant's stream got %d, want 200", response.StatusCode)
	}
	release()
	for response, _ := a.openEventStream(t, a.acme, ourGang); response.StatusCode != 200; response, _ = a.openEventStream(t, a.acme, ourGang) {
		if response.StatusCode != 429 {
			t.Fatalf("a new stream after one has ended got %d, want 200 or 429", response.StatusCode)
		}
	}
}

// A tenant that floods the API leaves capacity for other tenants. All tenants together leave capacity for an
// operator, who may need to cancel their gangs.
func TestRequests_AreLimitedPerTenant(t *testing.T) {
	a := newSecuredAgent(t, func(s *Server) {
		s.inFlight = connlimit.New(3)
		s.inFlightByToken = connlimit.New(2)
	})
	inProgress := func(tenant int) {
		a.server.inFlight.Acquire("")
		a.server.inFlightByToken.Acquire(a.records[tenant].ID)
	}
	expect := func(when string, statuses map[string]int) {
		for secret, want := range statuses {
			if status, body := a.call(t, secret, "GET", "/v1/gangs", ""); status != want {
				t.Errorf("%s: %d, want %d: %s", when, status, want, body)
			}
		}
	}
	inProgress(0)
	inProgress(0)
	expect("one tenant is at its limit", map[string]int{a.acme: 429, a.other: 200, a.operator: 200})
	inProgress(1)
	expect("all tenants together are at their limit", map[string]int{a.acme: 429, a.other: 429, a.operator: 200})
}

// A token is accepted only in its header, and only in full.
func TestToken_IsAcceptedOnlyInItsHeader(t *testing.T) {
	a := newSecuredAgent(t)
	for name, c := range map[string]struct {
		path    string
		headers []string
	}{
		"in the query":                {"/v1/gangs?token=" + a.operator, nil},
		"in the query, as OAuth does": {"/v1/gangs?access_token=" + a.operator, nil},
		"in X-Nomad-Token":            {"/v1/gangs", []string{"X-Nomad-Token", a.operator}},
		"as a cookie":                 {"/v1/gangs", []string{"Cookie", "token=" + a.operator}},
		"as a password":               {"/v1/gangs", []string{"Authorization", "Basic " + a.operator}},
		"without the word Bearer":     {"/v1/gangs", []string{"Authorization", a.operator}},
		"two tokens in one header":    {"/v1/gangs", []string{"Authorization", "Bearer " + a.node + " " + a.operator}},
		"a prefix of the token":       {"/v1/gangs", []string{"Authorization", "Bearer " + a.operator[:39]}},
	} {
		if status, body := a.call(t, "", "GET", c.path, "", c.headers...); status != 401 || strings.Contains(body, a.operator) {
			t.Errorf("%s: %d %s", name, status, body)
		}
	}
}

// A client gains no rights by sending the headers that a forwarding agent adds.
func TestForwarding_HeadersGrantNoRights(t *testing.T) {
	a := newSecuredAgent(t)
	smuggled := []string{"X-Gangd-Forwarded", "1", "X-Forwarded-For", "127.0.0.1", "X-Forwarded-Host", "gangd", "X-Real-Ip", "127.0.0.1"}
	if status, _ := a.call(t, "", "GET", "/v1/gangs", "", smuggled...); status != 401 {
		t.Errorf("without a token: %d, want 401", status)
	}
	if status, _ := a.call(t, a.acme, "GET", "/v1/gangs/"+string(theirGang), "", smuggled...); status != 404 {
		t.Errorf("another tenant's gang with a tenant's token: %d, want 404", status)
	}
	if status, _ := a.call(t, a.acme, "GET", "/v1/cluster", "", smuggled...); status != 403 {
		t.Errorf("an operator's route with a tenant's token: %d, want 403", status)
	}
	if e := a.auditLog.last(t); strings.HasPrefix(e.Address, "127.0.0.1:") == false || e.For != "127.0.0.1" || e.Token != a.records[0].ID {
		t.Errorf("audit entry = %+v, want the real address, the claimed address and the tenant's token", e)
	}
}

// At the leader, a forwarded request has only the rights of its token, whatever its headers claim about the connection.
func TestForwarding_NeedsAValidToken(t *testing.T) {
	leader, follower := newSecuredAgent(t), newSecuredAgent(t)
	follower.fakeScheduler.isFollower = true
	follower.fakeScheduler.leader = leader.url
	for _, c := range []struct {
		secret, path string
		status       int
		headers      []string
	}{
		{leader.acme, "/v1/gangs/" + string(ourGang), 200, nil},
		{leader.acme, "/v1/gangs/" + string(theirGang), 404, nil},
		{leader.acme, "/v1/cluster", 403, nil},
		{leader.operator, "/v1/gangs/" + string(theirGang), 200, nil},
		{leader.operator, "/v1/gangs/" + string(theirGang), 401, []string{"Connection", "Authorization"}},
		{"", "/v1/gangs", 401, nil},
	} {
		if status, body := follower.call(t, c.secret, "GET", c.path, "", c.headers...); status != c.status {
			t.Errorf("%s %v: %d, want %d: %s", c.path, c.headers, status, c.status, body)
		}
	}
	// The leader refuses a revoked token, even if the follower has not learned of the revocation.
	leader.gate.Set(nil)
	if status, _ := follower.call(t, leader.acme, "GET", "/v1/gangs", ""); status != 401 {
		t.Errorf("status after the leader revoked the token = %d, want 401", status)
	}
}

func TestToken_SecretIsShownOnlyOnce(t *testing.T) {
	a := newSecuredAgent(t)
	status, body := a.call(t, a.operator, "POST", "/v1/tokens", `{"role": "tenant", "tenant": "acme", "name": "ci", "ttl_ms": 60000}`)
	var created client.CreatedToken
	if err := json.Unmarshal([]byte(body), &created); err != nil || status != 201 || !auth.IsSecret(created.Secret) || created.Expires != created.Created+60_000 {
		t.Fatalf("%d %s: %v", status, body, err)
	}
	if e := a.auditLog.last(t); e.Status != 201 || !slices.Equal(e.Touched, []string{created.ID}) || e.Role != "operator" {
		t.Errorf("audit entry = %+v, want status 201, the operator's role and the new token's ID", e)
	}
	_, list := a.call(t, a.operator, "GET", "/v1/tokens", "")
	// A careless client may put the secret in a path or header that is logged.
	a.call(t, "", "POST", "/v1/gangs/"+created.Secret+"/cancel", "", "X-Forwarded-For", created.Secret)
	text := list + string(gang.Encode(a.auditLog.entries))
	randomPart := created.Secret[strings.LastIndex(created.Secret, "_")+1:]
	if !strings.Contains(list, created.ID) || strings.Contains(text, randomPart) || strings.Contains(text, "hash") {
		t.Errorf("the token is not listed, or its secret or hash appears in the list or audit log: %s", text)
	}
	if status, _ := a.call(t, a.operator, "DELETE", "/v1/tokens/"+created.ID, ""); status != 200 || len(a.tokens) > 0 {
		t.Errorf("revocation = %d, remaining tokens %v; want 200 and none", status, a.tokens)
	}
	if status, _ := a.call(t, a.operator, "DELETE", "/v1/tokens/"+created.ID, ""); status != 404 {
		t.Errorf("second revocation = %d, want 404", status)
	}
}

func TestSubmit_RefusesHostileBodies(t *testing.T) {
	a := newSecuredAgent(t)
	deep := func(open, inner, end string, n int) string {
		return strings.Repeat(open, n) + inner + strings.Repeat(end, n)
	}
	hcl := func(params string) string {
		return "gang \"sea\" {\n  template = \"ddim\"\n  gpus = 1\n  params = " + params + "\n}\n"
	}
	for name, c := range map[string]struct {
		kind, body string
		status     int
	}{
		"deep JSON":                   {"application/json", `{"name": "x", "template": "t", "gpus": 1, "params": ` + deep(`{"a":`, "1", "}", 5000) + "}", 400},
		"deep JSON arrays":            {"application/json", deep("[", "", "]", 100_000), 400},
		"deep HCL objects":            {"application/hcl", hcl(deep("{ a = ", "1", "}", 5000)), 400},
		"deep HCL parentheses":        {"application/hcl", hcl(deep("(", "1", ")", 100_000)), 400},
		"deep HCL blocks":             {"application/hcl", deep("gang \"a\" {\n", "", "}\n", 20_000), 400},
		"deep HCL templates":          {"application/hcl", hcl(deep(`"${`, "1", `}"`, 5000)), 400},
		"a file read by HCL":          {"application/hcl", hcl(`{ a = file("/etc/passwd") }`), 400},
		"an environment variable":     {"application/hcl", hcl(`{ a = env.CONSUL_HTTP_TOKEN }`), 400},
		"a custom blob store URL":     {"application/hcl", "gang \"sea\" {\n  template = \"t\"\n  gpus = 1\n  blob_url = \"http://127.0.0.1:10999/latest/meta-data/\"\n}\n", 400},
		"invalid UTF-8":               {"application/json", "{\"name\": \"\xff\xfe\", \"template\": \"t\", \"gpus\": 1}", 400},
		"a huge exponent":             {"application/hcl", hcl("{ a = 1e999999999 }"), 400},
		"an empty body":               {"application/json", "", 400},
		"an unsupported content type": {"multipart/form-data; boundary=x", "--x--", 415},
	} {
		t.Run(name, func(t *testing.T) {
			response, body := call(t, "POST", a.url+"/v1/gangs", c.kind, c.body, "Authorization", "Bearer "+a.acme)
			if response.StatusCode != c.status || decodeError(t, body).Message == "" || len(body) > 64<<10 {
				t.Errorf("%d, want %d: %.300s (%d bytes)", response.StatusCode, c.status, body, len(body))
			}
		})
	}
	if len(a.gangs) != 2 {
		t.Errorf("%d gangs were accepted", len(a.gangs)-2)
	}
}

func TestRouter_RefusesPathTraversal(t *testing.T) {
	a := newSecuredAgent(t)
	for _, path := range []string{
		"/v1/gangs/..%2f..%2ftokens%2fabc", "/v1/gangs/%2e%2e%2f%2e%2e%2fetc%2fpasswd/artifact", "/v1/gangs/theirs-00000000%00/artifact",
		"/v1/gangs/ours-00000000%2f..%2ftheirs-00000000", "/v1/gangs/OURS-00000000", "/v1/gangs/ours-00000000%0d%0aX: y/events",
	} {
		if status, body := a.call(t, a.acme, "GET", strings.ReplaceAll(path, " ", "%20"), ""); status != 400 && status != 404 || strings.Contains(body, "moov") {
			t.Errorf("%s: %d %s", path, status, body)
		}
	}
	for _, path := range []string{"/v1/gangs/../tokens", "//v1/tokens", "/v1/./tokens", "/v1/tokens/", "/V1/tokens"} {
		if status, body := a.call(t, a.acme, "GET", path, ""); status != 403 && status != 404 {
			t.Errorf("%s: %d %s", path, status, body)
		}
	}
}

// listen serves on a real listener, as an agent does, and returns its address.
func (a *securedAgent) listen(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- a.server.Serve(ctx, l) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return l.Addr().String()
}

// A client is disconnected if it sends its header or body very slowly, or if its header never ends.
func TestServe_DisconnectsSlowClients(t *testing.T) {
	a := newSecuredAgent(t, func(s *Server) {
		s.headerTimeout = 50 * time.Millisecond
		s.bodyTimeout = 50 * time.Millisecond
	})
	address := a.listen(t)
	for name, text := range map[string]string{
		"a stalled header":  "GET /healthz HTTP/1.1\r\nHost: x\r\n",
		"a stalled body":    "POST /v1/gangs HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nAuthorization: Bearer " + a.acme + "\r\nContent-Length: 100\r\n\r\n{",
		"a header of 1 MiB": "GET /healthz HTTP/1.1\r\nHost: x\r\nX-Long: " + strings.Repeat("x", 1<<20) + "\r\n\r\n",
	} {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
		_, _ = io.WriteString(conn, text) // the server may disconnect before the write is complete
		response, err := io.ReadAll(conn)
		if errors.Is(err, os.ErrDeadlineExceeded) || strings.Contains(string(response), "200 OK") || strings.Contains(string(response), "201 Created") {
			t.Errorf("%s: %v, %s; want the connection closed without a successful response", name, err, response)
		}
	}
}

// In DNS rebinding, an attacker points a domain at loopback after a browser has loaded their page. The browser then
// treats both as one site.
func TestCheckOrigin_RefusesDNSRebinding(t *testing.T) {
	url := serve(t, &fakeScheduler{}, nil).URL
	port := url[strings.LastIndex(url, ":"):]
	get := func(host, path string) int {
		r, err := http.NewRequest("GET", url+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Host = host
		r.Header.Set(forwardedHeader, "gangd-1") // a page can set this header on requests to its own site
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		return response.StatusCode
	}
	for host, want := range map[string]int{
		"evil.example" + port: 403, "evil.example.": 403, "127.0.0.1.evil.example" + port: 403,
		"127.0.0.1" + port: 200, "localhost" + port: 200, "gangd.localhost" + port: 200, "workstation" + port: 200, "[::1]" + port: 200,
	} {
		if got := get(host, "/v1/gangs"); got != want {
			t.Errorf("%s: %d, want %d", host, got, want)
		}
	}
	if got := get("gpu-head.example", "/healthz"); got != 200 { // as from a proxy that preserves the host name
		t.Errorf("/healthz under a DNS name = %d, want 200", got)
	}
}

// Without authentication gangd listens on loopback, which any page in a browser can reach. A form submission needs no
// CORS preflight.
func TestCheckOrigin_RefusesCrossSiteSubmission(t *testing.T) {
	s := &fakeScheduler{}
	url := serve(t, s, nil).URL
	post := func(headers ...string) int {
		response, _ := call(t, "POST", url+"/v1/gangs", "text/plain", "gang \"sea\" {\n  template = \"ddim\"\n  gpus = 1\n}\n", headers...)
		return response.StatusCode
	}
	for name, c := range map[string]struct {
		headers []string
		status  int
	}{
		"another site":                   {[]string{"Sec-Fetch-Site", "cross-site", "Origin", "https://evil.example"}, 403},
		"another site in an old browser": {[]string{"Origin", "https://evil.example"}, 403},
		"gangd's own page":               {[]string{"Sec-Fetch-Site", "same-origin", "Origin", url}, 201},
		"a program":                      {nil, 201},
	} {
		if status := post(c.headers...); status != c.status {
			t.Errorf("%s: %d, want %d", name, status, c.status)
		}
	}
}
