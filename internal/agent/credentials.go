package agent

import (
	"context"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/auth/tlsconfig"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/nomad"
	"github.com/gangd/gangd/internal/store/consul"
)

// credentialsTimeout keeps an unreachable Nomad or Consul from delaying the agent's status.
const credentialsTimeout = 3 * time.Second

var (
	expiryDesc = prometheus.NewDesc("gangd_credential_expiry_timestamp_seconds",
		"Earliest expiry of the certificates or tokens of a kind.", []string{"kind"}, nil)
	expiringDesc = prometheus.NewDesc("gangd_credentials_expiring",
		"Certificates or tokens that are due for renewal, usually 14 days before they expire. Sampled every minute.", []string{"kind"}, nil)
)

// credentialWatch tracks when certificates and tokens expire, and exports that as metrics.
type credentialWatch struct {
	tls config.TLS
	// unreadTokens holds a function that reads the expiry of each ACL token that has not been read yet. The tokens
	// cannot change without a restart, so each is read once.
	unreadTokens []func(context.Context) (auth.Credential, error)
	aclTokens    []auth.Credential

	mu     sync.Mutex
	latest []auth.Credential
}

// newCredentialWatch returns a watch for the configured credentials. It skips a service for which there is no token,
// because that service would log each request as an error.
func newCredentialWatch(cfg *config.Agent, store *consul.Store, client *nomad.Client) *credentialWatch {
	w := &credentialWatch{tls: cfg.TLS}
	if cfg.Consul.Token+os.Getenv("CONSUL_HTTP_TOKEN")+os.Getenv("CONSUL_HTTP_TOKEN_FILE") != "" {
		w.unreadTokens = append(w.unreadTokens, store.Token)
	}
	if cfg.Nomad.Token+os.Getenv("NOMAD_TOKEN") != "" {
		w.unreadTokens = append(w.unreadTokens, client.Token)
	}
	return w
}

// agentCredentials returns the agent's own credentials that expire. Calls must not overlap.
func (w *credentialWatch) agentCredentials(ctx context.Context) []auth.Credential {
	w.unreadTokens = slices.DeleteFunc(w.unreadTokens, func(read func(context.Context) (auth.Credential, error)) bool {
		ctx, cancel := context.WithTimeout(ctx, credentialsTimeout)
		defer cancel()
		token, err := read(ctx)
		if err == nil { // doctor reports an unreachable service or a rejected token
			w.aclTokens = append(w.aclTokens, token)
		}
		return err == nil
	})
	all := append([]auth.Credential{
		{Kind: auth.AgentCertificate, Name: w.tls.CertFile, Validity: tlsconfig.ChainValidity(w.tls.CertFile)},
		{Kind: auth.AgentCA, Name: w.tls.CAFile, Validity: tlsconfig.CAValidity(w.tls.CAFile)},
		{Kind: auth.NodeCA, Name: w.tls.NodeCAFile, Validity: tlsconfig.CAValidity(w.tls.NodeCAFile)},
	}, w.aclTokens...)
	return slices.DeleteFunc(all, func(c auth.Credential) bool { return c.Until == 0 })
}

// sampleCredentials updates the metrics, and returns the agent's own credentials.
func (a *agent) sampleCredentials(ctx context.Context) []auth.Credential {
	own := a.credentials.agentCredentials(ctx)
	ctx, cancel := context.WithTimeout(ctx, credentialsTimeout)
	defer cancel()
	shared, _ := a.loop.Credentials(ctx) // only the leader knows the credentials of users and nodes
	a.credentials.mu.Lock()
	defer a.credentials.mu.Unlock()
	a.credentials.latest = slices.Concat(own, shared)
	return own
}

// Describe implements prometheus.Collector.
func (w *credentialWatch) Describe(out chan<- *prometheus.Desc) {
	out <- expiryDesc
	out <- expiringDesc
}

// Collect implements prometheus.Collector.
func (w *credentialWatch) Collect(out chan<- prometheus.Metric) {
	w.mu.Lock()
	all := w.latest
	w.mu.Unlock()
	now := time.Now()
	for _, kind := range auth.CredentialKinds() {
		var earliest int64
		var expiring float64
		for _, c := range all {
			if c.Kind != kind {
				continue
			}
			expiring += oneIf(c.Expiring(now))
			if earliest == 0 || c.Until < earliest {
				earliest = c.Until
			}
		}
		out <- prometheus.MustNewConstMetric(expiringDesc, prometheus.GaugeValue, expiring, string(kind))
		if earliest != 0 {
			out <- prometheus.MustNewConstMetric(expiryDesc, prometheus.GaugeValue, float64(earliest)/1000, string(kind))
		}
	}
}
