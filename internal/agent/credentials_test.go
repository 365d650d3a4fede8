package agent

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/auth/tlsconfig/tlstest"
	"github.com/gangd/gangd/internal/config"
)

func TestCredentialWatch_ExportsCertificatesAndACLTokens(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) == 1 || r.URL.Path != "/v1/acl/token/self" {
			http.Error(w, "no leader", http.StatusInternalServerError)
			return
		}
		fmt.Fprintf(w, `{"AccessorID": "abc", "CreateTime": "2020-01-01T00:00:00Z", "ExpirationTime": %q}`, time.Now().Add(time.Hour).Format(time.RFC3339))
	}))
	defer server.Close()
	cfg := &config.Agent{Name: "a", Consul: config.Consul{Address: server.URL, Token: "t", Prefix: "gangd"}, Nomad: config.Nomad{Address: server.URL, Token: "t"}}
	cfg.HTTP.Advertise = "127.0.0.1:1"
	cfg.Link.Advertise = "127.0.0.1:2"
	cfg.TLS.CertFile, _ = tlstest.New(t).Issue("a")
	store, err := openConsul(cfg, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	client, err := openNomad(cfg, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	w := newCredentialWatch(cfg, store, client)
	for range 3 {
		w.latest = w.agentCredentials(t.Context())
	}
	if got := requests.Load(); got != 3 {
		t.Errorf("%d requests, want one per token and one retry", got)
	}
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(w)
	families, err := registry.Gather()
	var got []string
	for _, f := range families {
		for _, m := range f.Metric {
			if m.Gauge.GetValue() > 0 {
				got = append(got, m.Label[0].GetValue())
			}
		}
	}
	// The kinds that have an expiry come first, followed by the kinds that are expiring.
	if want := "agent_certificate consul_token nomad_token consul_token nomad_token"; err != nil || strings.Join(got, " ") != want {
		t.Errorf("got %v, %v", got, err)
	}
}
