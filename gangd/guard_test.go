package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/auth/tlsconfig/tlstest"
	"github.com/gangd/gangd/internal/config"
)

func openAgent(http string) *config.Agent {
	return &config.Agent{HTTP: config.HTTP{Address: http}, Link: config.Link{Address: "127.0.0.1:4751"}, Auth: config.Auth{NodeTokens: true}}
}

// An agent that others can reach says what they may do there.
func TestOpenDoorsAreTold(t *testing.T) {
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte(strings.Repeat("op", 20)), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ address, token, want string }{
		{"127.0.0.1:4750", "", ""}, {"localhost:4750", "", ""}, {"[::1]:4750", "", ""},
		{"0.0.0.0:4750", "", "may do everything"}, {"10.0.0.1:4750", "", "may do everything"}, {"10.0.0.1:4750", token, "plain text"},
	} {
		var out bytes.Buffer
		cfg := openAgent(c.address)
		cfg.Auth.OperatorTokenFile = c.token
		if _, err := newGuards(cfg, hclog.New(&hclog.LoggerOptions{Output: &out})); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(out.String(), c.want) || c.want == "" && out.Len() > 0 {
			t.Errorf("%s with token %q: the log has %q, want %q", c.address, c.token, out.String(), c.want)
		}
	}
}

// A command reaches an agent over TLS, with its token in a file; the agent forwards to the
// leader over TLS, with that token.
func TestACommandOverTLS(t *testing.T) {
	house := tlstest.New(t)
	cert, key := house.Issue("gangd")
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	operator, other := strings.Repeat("op", 20), strings.Repeat("ot", 20)
	serveOver := func(w api.Scheduler) string {
		cfg := openAgent("127.0.0.1:0")
		cfg.Auth.OperatorTokenFile = write("operator", operator)
		cfg.TLS = config.TLS{CertFile: cert, KeyFile: key, CAFile: house.File, ServerName: "gangd"}
		g, err := newGuards(cfg, hclog.NewNullLogger())
		if err != nil {
			t.Fatal(err)
		}
		g.gate.Set([]auth.Record{})
		s, err := api.New(api.Options{Scheduler: w, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger(), Gate: g.apiGate(), Audit: g.audit, TLS: g.http})
		if err != nil {
			t.Fatal(err)
		}
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- s.Serve(ctx, l) }()
		t.Cleanup(func() {
			stop()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
		return l.Addr().String()
	}
	leader := serveOver(&world{gangs: testGangs()})
	follower := "https://" + serveOver(followerOf{&world{}, leader})
	for name, c := range map[string]struct {
		env  map[string]string
		want string
	}{
		"all right":      {map[string]string{"GANGD_TOKEN_FILE": write("own", operator), "GANGD_CACERT": house.File}, "sea-k3v9qd2m"},
		"without a CA":   {map[string]string{"GANGD_TOKEN": operator}, "GANGD_CACERT"},
		"without TLS":    {map[string]string{"GANGD_ADDR": strings.Replace(follower, "https", "http", 1)}, "with https://"},
		"another name":   {map[string]string{"GANGD_TOKEN": operator, "GANGD_CACERT": house.File, "GANGD_TLS_SERVER_NAME": "consul"}, "certificate"},
		"without token":  {map[string]string{"GANGD_CACERT": house.File}, "a token is needed"},
		"another token":  {map[string]string{"GANGD_TOKEN": other, "GANGD_CACERT": house.File}, "not valid"},
		"a shared token": {map[string]string{"GANGD_TOKEN_FILE": "testdata/agent.hcl"}, "chmod 600"},
	} {
		var out bytes.Buffer
		term := &terminal{out: &out, err: &out, width: func() int { return 0 }, now: func() time.Time { return clock },
			getenv: func(name string) string {
				if name == "GANGD_ADDR" {
					return cmp.Or(c.env[name], follower)
				}
				return c.env[name]
			}}
		run(t.Context(), term, []string{"status"})
		if text := out.String(); !strings.Contains(text, c.want) || strings.Contains(text, operator) || strings.Contains(text, other) {
			t.Errorf("%s: it prints %q, want %q", name, text, c.want)
		}
	}
}

// followerOf forwards to a leader.
type followerOf struct {
	api.Scheduler
	leader string
}

func (f followerOf) Leader() (string, bool) { return f.leader, false }

// The doctor compares the clocks of agents that speak TLS, too.
func TestTheTimeOverTLS(t *testing.T) {
	house := tlstest.New(t)
	cert, key := house.Issue("gangd")
	cfg := config.TLS{CertFile: cert, KeyFile: key, CAFile: house.File, ServerName: "gangd"}
	own, err := agentFiles(cfg).Server("http/1.1", "", hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	agent := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Date", clock.Format(http.TimeFormat))
		fmt.Fprint(w, `{"status":"ready","leading":true}`)
	}))
	agent.TLS = own
	agent.StartTLS()
	defer agent.Close()
	var ready api.Readiness
	if at, err := askAgent(t.Context(), cfg, agent.Listener.Addr().String(), &ready); err != nil || !at.Equal(clock) || !ready.Leading {
		t.Errorf("it is %v, %v, leading %t", at, err, ready.Leading)
	}
}
