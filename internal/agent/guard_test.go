package agent

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/auth/tlsconfig/tlstest"
	"github.com/gangd/gangd/internal/config"
)

func unauthenticatedConfig(http string) *config.Agent {
	return &config.Agent{HTTP: config.HTTP{Address: http}, Link: config.Link{Address: "127.0.0.1:4751"}, Auth: config.Auth{NodeTokens: true}}
}

func TestGuards_WarnOnlyOfTokensInPlainText(t *testing.T) {
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte(strings.Repeat("op", 20)), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ address, token, want string }{
		{"127.0.0.1:4750", "", ""}, {"localhost:4750", token, ""}, {"10.0.0.1:4750", "", ""}, {"10.0.0.1:4750", token, "plain text"},
	} {
		var out bytes.Buffer
		cfg := unauthenticatedConfig(c.address)
		cfg.Auth.OperatorTokenFile = c.token
		if _, err := newGuards(cfg, hclog.New(&hclog.LoggerOptions{Output: &out})); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(out.String(), c.want) || c.want == "" && out.Len() > 0 {
			t.Errorf("%s with token %q: the log has %q, want %q", c.address, c.token, out.String(), c.want)
		}
	}
}

// The doctor also compares the clocks of agents that use TLS.
func TestFetchHealth_ReadsTheClockOverTLS(t *testing.T) {
	clock := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	ca := tlstest.New(t)
	cert, key := ca.Issue("gangd")
	cfg := config.TLS{CertFile: cert, KeyFile: key, CAFile: ca.File, ServerName: "gangd"}
	var g guards
	if err := g.useTLS(cfg, hclog.NewNullLogger()); err != nil {
		t.Fatal(err)
	}
	agent := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Date", clock.Format(http.TimeFormat))
		fmt.Fprint(w, `{"status":"ready","leading":true}`)
	}))
	agent.TLS = g.http.Server
	agent.StartTLS()
	defer agent.Close()
	if h := fetchHealth(t.Context(), cfg, agent.Listener.Addr().String()); h.Err != nil || (h.ClockAhead-time.Until(clock)).Abs() > time.Hour || !h.Leading {
		t.Errorf("got %+v", h)
	}
}
