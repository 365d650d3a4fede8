package main

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	passthrough "github.com/hashicorp/nomad-autoscaler/plugins/builtin/strategy/pass-through/plugin"
	"github.com/hashicorp/nomad-autoscaler/sdk"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth/tlsconfig/tlstest"
)

const twoPools = `{"pools": [{"name": "on-demand", "ready": 1, "wanted": 0}, {"name": "spot", "ready": 2, "pending": 5, "wanted": 7}]}`

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func respond(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func serve(t *testing.T, handler http.HandlerFunc) *httptest.Server {
	s := httptest.NewServer(handler)
	t.Cleanup(s.Close)
	return s
}

func configured(t *testing.T, config map[string]string) *apmPlugin {
	t.Helper()
	p := new(apmPlugin)
	must(t, p.SetConfig(config))
	return p
}

func wantCount(t *testing.T, p *apmPlugin, pool string, want float64) {
	t.Helper()
	got, err := p.QueryMultiple(pool, sdk.TimeRange{})
	if err != nil || len(got) != 1 || len(got[0]) != 1 || got[0][0].Value != want {
		t.Fatalf("pool %q: got %v, %v; want %v", pool, got, err, want)
	}
}

func wantError(t *testing.T, p *apmPlugin, pool, phrase string) {
	t.Helper()
	got, err := p.Query(pool, sdk.TimeRange{})
	if got != nil || err == nil || !strings.Contains(err.Error(), phrase) {
		t.Fatalf("pool %q: got %v, %v; want an error with %q", pool, got, err, phrase)
	}
	if strings.Contains(err.Error(), "connection refused") || strings.Contains(err.Error(), "EOF") {
		t.Errorf("this error would stop all of the Autoscaler's policies: %v", err)
	}
}

func TestQueryServesTheWantedCount(t *testing.T) {
	s := serve(t, respond(http.StatusOK, twoPools))
	p := configured(t, map[string]string{"address": s.URL, "nomad_region": "global"})
	wantCount(t, p, "spot\n", 7)
	wantError(t, p, "sopt", "one of on-demand, spot")
	s.Close()
	wantError(t, p, "spot", `pool "spot"`)
}

func TestOnlyGuardedTargetsShrinkAtOnce(t *testing.T) {
	url, dir := serve(t, respond(http.StatusOK, twoPools)).URL, t.TempDir()
	config := map[string]string{"address": url, "nomad_address": serve(t, http.NotFound).URL}
	p := configured(t, config)
	wantError(t, p, "on-demand", "set guard_socket")

	config["guard_socket"] = "unix://" + filepath.Join(dir, "run", "s")
	must(t, p.SetConfig(config))
	defer func() { p.guard.Load().proxy.Close() }()
	wantError(t, p, "on-demand", "cannot verify")

	addTarget := func(name, address string) {
		path := filepath.Join(dir, name+".hcl")
		must(t, os.WriteFile(path, fmt.Appendf(nil, "target %q {\ndriver = \"aws-asg\"\nconfig = { nomad_address = %q }\n}\n", name, address), 0o600))
		p.agentArgs = append(p.agentArgs, "-config", path)
		must(t, p.SetConfig(config))
	}
	addTarget("east", config["guard_socket"])
	wantCount(t, p, "on-demand", 0)
	addTarget("west", config["nomad_address"])
	wantError(t, p, "on-demand", `target "west"`)
}

func TestGrowingNeedsNoGuard(t *testing.T) {
	url := serve(t, http.NotFound).URL
	p := configured(t, map[string]string{"address": url, "nomad_address": url})
	for _, c := range []struct {
		name string
		pool client.PoolStatus
		want float64 // 0 for a refusal
	}{
		{"shrinking", client.PoolStatus{Ready: 2, Draining: 2, Wanted: 2, SizeBound: 4}, 0},
		{"two nodes vanish", client.PoolStatus{Ready: 2, Wanted: 2, SizeBound: 4}, 0},
		{"growing after that", client.PoolStatus{Ready: 2, Pending: 1, Wanted: 3, SizeBound: 4}, 4},
		{"growing", client.PoolStatus{Ready: 3, Unavailable: 1, Pending: 5, Wanted: 8, SizeBound: 8}, 8},
		{"shrinking while nodes start", client.PoolStatus{Ready: 2, Draining: 1, Pending: 5, Wanted: 7, SizeBound: 8}, 8},
		{"above a lowered maximum", client.PoolStatus{Ready: 1, Pending: 1, Wanted: 2, SizeBound: 60}, 0},
		{"shrinking under a 0.3 leader", client.PoolStatus{Ready: 10, Wanted: 9}, 0},
	} {
		c.pool.Max = 10
		if got, err := p.safeCount(c.pool, 1); got != c.want || (err != nil) != (c.want == 0) {
			t.Errorf("%s: got %v, %v", c.name, got, err)
		}
	}
	if _, err := p.safeCount(client.PoolStatus{Draining: 1, SizeBound: 2}, concurrentActions+1); !strings.Contains(fmt.Sprint(err), "node_purge") {
		t.Errorf("a missing node, with more pools than can scale at once: got %v", err)
	}
	unfilled := client.PoolStatus{Ready: 4, Draining: 1, Pending: 3, Overdue: 3, Wanted: 7, SizeBound: 8, Max: 10}
	if _, err := p.safeCount(unfilled, 1); !strings.Contains(fmt.Sprint(err), resetAdvice) {
		t.Errorf("overdue orders need a remedy: got %v", err)
	}
}

func TestUnguardedGroupStaysAsItIsUnlessNodesAreOrderedOrReleased(t *testing.T) {
	for name, pool := range map[string]string{
		"steady":                      `"ready": 4, "wanted": 4, "size_bound": 4`,
		"empty":                       `"wanted": 0`,
		"a node added by hand starts": `"ready": 4, "pending": 1, "starting": 1, "wanted": 5, "size_bound": 5`,
		"a node starts as one leaves": `"ready": 3, "draining": 1, "pending": 1, "starting": 1, "wanted": 4, "size_bound": 5`,
	} {
		url := serve(t, respond(http.StatusOK, `{"pools": [{"name": "p", "max": 10, `+pool+`}]}`)).URL
		metrics, err := configured(t, map[string]string{"address": url, "nomad_address": url}).Query("p", sdk.TimeRange{})
		must(t, err)
		for atCloud := range int64(12) {
			check := &sdk.ScalingPolicyCheck{Strategy: new(sdk.ScalingPolicyStrategy)}
			eval := &sdk.ScalingCheckEvaluation{Check: check, Metrics: metrics, Action: new(sdk.ScalingAction)}
			eval, err := passthrough.NewPassThroughPlugin(hclog.NewNullLogger()).Run(eval, atCloud)
			if err != nil || eval.Action.Direction != sdk.ScaleDirectionNone {
				t.Errorf("%s, with %d machines: got %+v, %v", name, atCloud, eval.Action, err)
			}
		}
	}
}

func TestFailureIsNeverZero(t *testing.T) {
	for name, handler := range map[string]http.HandlerFunc{
		"failover":          respond(http.StatusServiceUnavailable, `{"error": {"code": "no_leader", "message": "no leader"}}`),
		"older agent":       http.NotFound,
		"no pools":          respond(http.StatusOK, `{"pools": []}`),
		"another service":   respond(http.StatusOK, `{}`),
		"truncated":         respond(http.StatusOK, twoPools[:len(twoPools)-5]),
		"connection closed": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"no response":       func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
	} {
		t.Run(name, func(t *testing.T) {
			wantError(t, configured(t, map[string]string{"address": serve(t, handler).URL, "timeout": "300ms"}), "spot", `pool "spot"`)
		})
	}
	wantError(t, new(apmPlugin), "spot", "not configured")
}

func TestQueryStaysWithTheAgentThatResponds(t *testing.T) {
	var requests atomic.Int64
	failing := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	p := configured(t, map[string]string{"address": failing.URL + ", " + serve(t, respond(http.StatusOK, twoPools)).URL})
	wantCount(t, p, "spot", 7)
	wantCount(t, p, "spot", 7)
	if n := requests.Load(); n != 1 {
		t.Errorf("the failing agent got %d requests, want 1", n)
	}
}

func TestTLSAndTokens(t *testing.T) {
	ca, token := tlstest.New(t), strings.Repeat("a", 64)
	cert, err := tls.LoadX509KeyPair(ca.Issue("gangd.test"))
	must(t, err)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+token {
			respond(http.StatusUnauthorized, `{"error": {"code": "unauthenticated", "message": "invalid token"}}`)(w, r)
			return
		}
		respond(http.StatusOK, twoPools)(w, r)
	}))
	s.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
	s.StartTLS()
	defer s.Close()

	wantCount(t, configured(t, map[string]string{"address": s.URL, "ca_cert": ca.File, "tls_server_name": "gangd.test", "token": token}), "spot", 7)
	wantError(t, configured(t, map[string]string{"address": s.URL, "ca_cert": ca.File, "tls_server_name": "other.test"}), "spot", "certificate")
	wantError(t, configured(t, map[string]string{"address": s.URL, "ca_cert": tlstest.New(t).File}), "spot", "certificate")

	file := filepath.Join(t.TempDir(), "token")
	must(t, os.WriteFile(file, []byte(strings.Repeat("b", 64)), 0o600))
	p := configured(t, map[string]string{"address": s.URL, "ca_cert": ca.File, "token_file": file})
	wantError(t, p, "spot", "invalid token")
	must(t, os.WriteFile(file, []byte(token+"\n"), 0o600))
	wantCount(t, p, "spot", 7)
}

func TestInvalidConfigKeepsThePreviousOne(t *testing.T) {
	url, missing := serve(t, respond(http.StatusOK, twoPools)).URL, filepath.Join(t.TempDir(), "missing")
	p := configured(t, map[string]string{"address": url})
	for phrase, config := range map[string]map[string]string{
		"address is required":      {"address": " , "},
		"invalid agent address":    {"address": url + "?x"},
		`unknown setting "tokn"`:   {"address": url, "tokn": "a"},
		"not both":                 {"address": url, "token": "a", "token_file": missing},
		"token_file:":              {"address": url, "token_file": missing},
		"ca_cert:":                 {"address": url, "ca_cert": missing},
		"must start with https://": {"address": url, "ca_cert": tlstest.New(t).File},
		"positive duration":        {"address": url, "timeout": "0s"},
	} {
		if err := p.SetConfig(config); err == nil || !strings.Contains(err.Error(), phrase) {
			t.Errorf("%v: got %v, want an error with %q", config, err, phrase)
		}
	}
	wantCount(t, p, "spot", 7)
}
