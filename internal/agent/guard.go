package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/auth/audit"
	"github.com/gangd/gangd/internal/auth/tlsconfig"
	"github.com/gangd/gangd/internal/auth/tokens"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/nomad"
	"github.com/gangd/gangd/internal/store/consul"
)

// Rotation limits of the audit log.
const (
	maxAuditBytes = 64 << 20
	auditFiles    = 8
)

// guards holds the authentication, TLS and audit settings of an agent's HTTP and link listeners.
type guards struct {
	gate     *tokens.Gate // nil if authentication is disabled
	httpGate api.Gate     // nil if authentication is disabled
	audit    *audit.Log
	http     api.TLS
	link     link.Guard
}

func newGuards(cfg *config.Agent, log hclog.Logger) (*guards, error) {
	g := &guards{audit: audit.ToLog(log.Named("audit"))}
	var err error
	if cfg.Audit.Path != "" {
		g.audit, err = audit.Open(cfg.Audit.Path, maxAuditBytes, auditFiles, log.Named("audit"))
		if err != nil {
			return nil, err
		}
	}
	g.link.Refused = g.auditRefusal
	if err := g.useTLS(cfg.TLS, log); err != nil {
		return nil, fmt.Errorf("tls: %w", err)
	}
	if cfg.Auth.OperatorTokenFile != "" {
		g.gate, err = tokens.New(cfg.Auth.OperatorTokenFile, log.Named("auth"))
		if err != nil {
			return nil, err
		}
		if cfg.Auth.NodeTokens {
			g.link.Gate = g.gate
		}
		warnOfPlainTokens(cfg, log)
	}
	return g, nil
}

func (g *guards) useTLS(cfg config.TLS, log hclog.Logger) (err error) {
	if cfg.CertFile == "" {
		return nil
	}
	files := agentFiles(cfg)
	g.http.Server, err = files.Server("http/1.1", "", log.Named("tls"))
	if err != nil {
		return err
	}
	g.http.Client = files.Client
	_, err = files.Client("")
	if err != nil {
		return err
	}
	g.link.TLS, err = files.Server("h2", cfg.NodeCAFile, log.Named("tls"))
	return err
}

// agentFiles returns the TLS files with which agents connect to each other.
func agentFiles(cfg config.TLS) tlsconfig.Files {
	return tlsconfig.Files{Cert: cfg.CertFile, Key: cfg.KeyFile, CA: cfg.CAFile, ServerName: cfg.ServerName}
}

// useNomadLogin makes the HTTP gate accept Nomad tokens. The link keeps the plain gate, which does not.
func (g *guards) useNomadLogin(settings *reloader, client *nomad.Client) {
	if g.gate != nil {
		g.httpGate = g.gate.WithNomad(client.Identify, func() auth.NomadLogin { return settings.config().NomadLogin })
	}
}

// auditRefusal writes an audit entry for a rejected node.
func (g *guards) auditRefusal(token auth.Token, from string, err error) {
	status := http.StatusForbidden
	if token.ID == "" {
		status = http.StatusUnauthorized
	}
	g.audit.Write(audit.Entry{Time: time.Now().UTC(), Token: token.ID, Name: token.Name, Role: string(token.Role), Tenant: token.Tenant, Node: token.Node,
		Address: from, Method: "LINK", Why: auth.Redact(err.Error()), Status: status})
}

// warnOfPlainTokens warns if tokens cross the network without TLS.
func warnOfPlainTokens(cfg *config.Agent, log hclog.Logger) {
	setting, address := cfg.NetworkAddress()
	if setting != "" && cfg.TLS.CertFile == "" {
		log.Warn("TLS is disabled, so tokens are sent in plain text: add a tls block", setting, address)
	}
}

// followTokens keeps the gate's tokens in sync with Consul, on the leader and on followers.
func (a *agent) followTokens(ctx context.Context, log hclog.Logger) error {
	return a.store.Follow(ctx, auth.Key(""), func(all []consul.KV) {
		records := make([]auth.Record, 0, len(all))
		for _, kv := range all {
			record, err := auth.Decode(kv.Key, kv.Value)
			if err != nil {
				if !errors.Is(err, gang.ErrNewerSchema) {
					err = fmt.Errorf("%w: delete the record and create a new token", err)
				}
				log.Error("ignoring an invalid token record", "error", err)
				continue
			}
			records = append(records, *record)
		}
		a.guards.gate.Set(records)
	})
}
