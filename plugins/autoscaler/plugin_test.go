package main

import (
	"crypto/tls"
	"errors"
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
	"github.com/hashicorp/nomad-autoscaler/sdk"
	"github.com/hashicorp/nomad-autoscaler/sdk/helper/scaleutils"
	"github.com/hashicorp/nomad/api"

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

// newConfiguredPlugin returns a configured plugin whose guard has already received a request from a target.
func newConfiguredPlugin(t *testing.T, config map[string]string) *apmPlugin {
	t.Helper()
	p := newPluginWithUnusedGuard(t, config)
	listNodes(t, "unix://"+config["guard_socket"])
	return p
}

// newPluginWithUnusedGuard adds the settings of a guard to config, and returns a plugin whose guard has not received
// a request yet.
func newPluginWithUnusedGuard(t *testing.T, config map[string]string) *apmPlugin {
	t.Helper()
	config["guard_socket"] = socketPath(t)
	config["nomad_address"] = serve(t, respond(http.StatusOK, `[]`)).URL
	p := new(apmPlugin)
	must(t, p.SetConfig(config))
	t.Cleanup(func() { p.proxy.Load().Close() })
	return p
}

// listNodes lists Nomad's nodes, as the Autoscaler's targets do before each query.
func listNodes(t *testing.T, nomadAddress string) {
	t.Helper()
	target, err := scaleutils.NewClusterScaleUtils(&api.Config{Address: nomadAddress}, hclog.NewNullLogger())
	must(t, err)
	_, err = target.IsPoolReady(map[string]string{sdk.TargetConfigKeyClass: "spot"})
	must(t, err)
}

// socketPath returns a temporary path for a Unix socket. It avoids t.TempDir, whose paths can be too long for a socket.
func socketPath(t *testing.T) string {
	dir, err := os.MkdirTemp("", "guard")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return filepath.Join(dir, "s")
}

func requireCount(t *testing.T, p *apmPlugin, pool string, want float64) {
	t.Helper()
	got, err := p.QueryMultiple(pool, sdk.TimeRange{})
	if err != nil || len(got) != 1 || len(got[0]) != 1 || got[0][0].Value != want {
		t.Fatalf("pool %q: got %v, %v; want %v", pool, got, err, want)
	}
}

func requireError(t *testing.T, p *apmPlugin, pool, phrase string) {
	t.Helper()
	got, err := p.Query(pool, sdk.TimeRange{})
	if got != nil || err == nil || !strings.Contains(err.Error(), phrase) {
		t.Fatalf("pool %q: got %v, %v; want an error with %q", pool, got, err, phrase)
	}
	if strings.Contains(err.Error(), "connection refused") || strings.Contains(err.Error(), "EOF") {
		t.Errorf("this error would stop all of the Autoscaler's policies: %v", err)
	}
}

func TestQuery_ReturnsTheWantedCount(t *testing.T) {
	s := serve(t, respond(http.StatusOK, twoPools))
	p := newConfiguredPlugin(t, map[string]string{"address": s.URL, "nomad_region": "global"})
	requireCount(t, p, "spot\n", 7)
	requireError(t, p, "sopt", "one of on-demand, spot")
	s.Close()
	requireError(t, p, "spot", `pool "spot"`)
}

func TestSetConfig_RequiresAGuardSocket(t *testing.T) {
	p := new(apmPlugin)
	err := p.SetConfig(map[string]string{"address": serve(t, respond(http.StatusOK, twoPools)).URL})
	if !errors.Is(err, errNoGuard) {
		t.Errorf("got %v, want %v", err, errNoGuard)
	}
	requireError(t, p, "spot", "not configured")
}

func TestQuery_FailsIfTheTargetBypassesTheGuard(t *testing.T) {
	config := map[string]string{"address": serve(t, respond(http.StatusOK, twoPools)).URL}
	p := newPluginWithUnusedGuard(t, config)
	guardAddress := "unix://" + config["guard_socket"]

	// The second round follows a reload, which may have changed the target.
	for range 2 {
		listNodes(t, config["nomad_address"])
		requireError(t, p, "spot", fmt.Sprintf("set nomad_address = %q", guardAddress))
		listNodes(t, guardAddress)
		requireCount(t, p, "spot", 7)
		must(t, p.SetConfig(config))
	}
}

func TestGuard_ForwardsToNomad(t *testing.T) {
	p := new(apmPlugin)
	socket := socketPath(t)
	config := map[string]string{
		"address":       serve(t, respond(http.StatusOK, twoPools)).URL,
		"nomad_address": serve(t, respond(http.StatusOK, `"server-0"`)).URL,
	}

	// The second round is a reload.
	for _, setting := range []string{socket, "unix://" + socket} {
		config["guard_socket"] = setting
		must(t, p.SetConfig(config))
		defer p.proxy.Load().Close()

		target, err := api.NewClient(&api.Config{Address: "unix://" + socket})
		must(t, err)
		leader, err := target.Status().Leader()
		if err != nil || leader != "server-0" {
			t.Errorf("guard_socket = %q: got %q, %v; want Nomad's response", setting, leader, err)
		}
	}
}

func TestQuery_ReturnsAnErrorRatherThanZero(t *testing.T) {
	for name, handler := range map[string]http.HandlerFunc{
		"failover":          respond(http.StatusServiceUnavailable, `{"error": {"code": "no_leader", "message": "no leader"}}`),
		"not found":         http.NotFound,
		"no pools":          respond(http.StatusOK, `{"pools": []}`),
		"another service":   respond(http.StatusOK, `{}`),
		"truncated":         respond(http.StatusOK, twoPools[:len(twoPools)-5]),
		"connection closed": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"no response":       func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
	} {
		t.Run(name, func(t *testing.T) {
			requireError(t, newConfiguredPlugin(t, map[string]string{"address": serve(t, handler).URL, "timeout": "300ms"}), "spot", `pool "spot"`)
		})
	}
	requireError(t, new(apmPlugin), "spot", "not configured")
}

func TestQuery_StaysWithTheAgentThatResponds(t *testing.T) {
	var requests atomic.Int64
	failing := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	p := newConfiguredPlugin(t, map[string]string{"address": failing.URL + ", " + serve(t, respond(http.StatusOK, twoPools)).URL})
	requireCount(t, p, "spot", 7)
	requireCount(t, p, "spot", 7)
	if n := requests.Load(); n != 1 {
		t.Errorf("the failing agent got %d requests, want 1", n)
	}
}

func TestQuery_UsesTLSAndTokens(t *testing.T) {
	ca := tlstest.New(t)
	token := strings.Repeat("a", 64)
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

	requireCount(t, newConfiguredPlugin(t, map[string]string{"address": s.URL, "ca_cert": ca.File, "tls_server_name": "gangd.test", "token": token}), "spot", 7)
	requireError(t, newConfiguredPlugin(t, map[string]string{"address": s.URL, "ca_cert": ca.File, "tls_server_name": "other.test"}), "spot", "certificate")
	requireError(t, newConfiguredPlugin(t, map[string]string{"address": s.URL, "ca_cert": tlstest.New(t).File}), "spot", "certificate")

	file := filepath.Join(t.TempDir(), "token")
	must(t, os.WriteFile(file, []byte(strings.Repeat("b", 64)), 0o600))
	p := newConfiguredPlugin(t, map[string]string{"address": s.URL, "ca_cert": ca.File, "token_file": file})
	requireError(t, p, "spot", "invalid token")
	must(t, os.WriteFile(file, []byte(token+"\n"), 0o600))
	requireCount(t, p, "spot", 7)
}

func TestSetConfig_KeepsThePreviousConfigOnError(t *testing.T) {
	url := serve(t, respond(http.StatusOK, twoPools)).URL
	missing := filepath.Join(t.TempDir(), "missing")
	p := newConfiguredPlugin(t, map[string]string{"address": url})
	for phrase, config := range map[string]map[string]string{
		"address is required":      {"address": " , "},
		"invalid agent address":    {"address": url + "?x"},
		`unknown setting "tokn"`:   {"address": url, "tokn": "a"},
		"not both":                 {"address": url, "token": "a", "token_file": missing},
		"token_file:":              {"address": url, "token_file": missing},
		"ca_cert:":                 {"address": url, "ca_cert": missing},
		"must start with https://": {"address": url, "ca_cert": tlstest.New(t).File},
		"positive duration":        {"address": url, "timeout": "0s"},
		"guard_socket is required": {"address": url},
		"guard_socket:":            {"address": url, "guard_socket": socketPath(t), "nomad_address": "ftp://nomad.test"},
	} {
		if err := p.SetConfig(config); err == nil || !strings.Contains(err.Error(), phrase) {
			t.Errorf("%v: got %v, want an error with %q", config, err, phrase)
		}
	}
	requireCount(t, p, "spot", 7)
}
