package api

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// newViewerSecret creates a viewer token and returns its secret.
func (a *securedAgent) newViewerSecret() string {
	record, secret := auth.New(auth.Token{Role: auth.Viewer}, [auth.RandomBytes]byte{99})
	a.gate.Set(append(a.records, record))
	return secret
}

func TestViewer_CannotWriteOrReadContent(t *testing.T) {
	a := newSecuredAgentWith(t, Options{Videos: newFakeVideos(), Webhooks: newFakeVideos()})
	secret := a.newViewerSecret()
	private := regexp.MustCompile(`^/v1/(videos|webhooks|tokens|doctor)|/(logs|failure|artifact|thumbnail|exec|forward|output|partial-output|content)$`)
	for _, rt := range a.server.routeTable {
		if rt.Method == http.MethodGet && !private.MatchString(rt.Path) {
			continue
		}
		if status, body := a.call(t, secret, rt.Method, pathParameterPattern.ReplaceAllString(rt.Path, string(ourGang)), bodyOf(rt)); status != http.StatusForbidden {
			t.Errorf("%s %s: %d %s, want 403", rt.Method, rt.Path, status, body)
		}
	}
}

func TestViewer_ReadsTheWholeCluster(t *testing.T) {
	a := newSecuredAgentWith(t, Options{Levels: []string{"leaf"}})
	secret := a.newViewerSecret()
	for _, path := range []string{"/metrics", "/v1/cluster", "/v1/shares", "/v1/maintenance", "/v1/quarantine"} {
		if status, body := a.call(t, secret, "GET", path, ""); status != http.StatusOK {
			t.Errorf("%s: %d %s, want 200", path, status, body)
		}
	}
	if _, body := a.call(t, secret, "GET", "/v1/gangs", ""); !strings.Contains(body, string(ourGang)) || !strings.Contains(body, string(theirGang)) {
		t.Errorf("a viewer lists %s, want the gangs of both tenants", body)
	}
}

func TestViewer_SeesNoSecretsInSpecifications(t *testing.T) {
	a := newSecuredAgent(t)
	a.gangs[0].State = gang.Succeeded
	a.gangs[0].Spec = &gang.Spec{
		Template: "finetune", Params: []byte(`{"prompt":"private"}`),
		Overrides: &gang.Overrides{Env: map[string]string{"API_KEY": "private"}},
		Derived:   gang.Derived{ImageWarning: "private", Pins: gang.Pins{{Kind: gang.PinImage, Name: gang.TenantImagePrefix + "acme:ghcr.io/private", Digest: "private"}}},
	}
	a.watch = make(chan ganginfo.Status, 1)
	a.watch <- a.gangs[0]
	close(a.watch)
	secret := a.newViewerSecret()
	path := "/v1/gangs/" + string(ourGang)
	for _, suffix := range []string{"", "/explain", "/events"} {
		if _, body := a.call(t, secret, "GET", path+suffix, ""); !strings.Contains(body, "finetune") || strings.Contains(body, "private") {
			t.Errorf("%s: %s, want the gang without its private content", path+suffix, body)
		}
	}
	if _, body := a.call(t, a.acme, "GET", path, ""); strings.Count(body, "private") != 5 {
		t.Errorf("the owner sees %s, want all of its private content", body)
	}
}

func TestViewer_SeesNoQuotedOutput(t *testing.T) {
	const why = "rank 0: exited with code 1 (its last line: KeyError: \"private\")"
	a := newSecuredAgent(t)
	g := &a.gangs[0]
	g.State = gang.Failed
	g.Why = why
	g.Attempts = []gang.Attempt{{N: 1, Why: "rank 0: c10::Error: private"}}
	g.SetWait(&ganginfo.WaitReason{Code: client.WaitBackoff, Detail: "backing off: " + why})
	g.OutputWarning = "private"
	g.CheckpointError = "private"
	g.CheckpointWarning = "private"
	g.StopError = "private"
	g.Outputs = []gang.Output{{Warning: "private"}}
	g.Notices = []gang.Notice{{Message: "private"}}
	a.watch = make(chan ganginfo.Status, 1)
	a.watch <- *g
	close(a.watch)

	secret := a.newViewerSecret()
	own := "/v1/gangs/" + string(ourGang)
	for _, path := range []string{"/v1/gangs", own, own + "/explain", own + "/events"} {
		if _, body := a.call(t, secret, "GET", path, ""); !strings.Contains(body, `"rank 0: exited with code 1"`) || strings.Contains(body, "private") {
			t.Errorf("%s: %s, want the gang without its private content", path, body)
		}
	}
	if _, body := a.call(t, a.acme, "GET", own, ""); strings.Count(body, "private") != 11 {
		t.Errorf("the owner sees %s, want all of its private content", body)
	}
}
