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

// Files of the audit log.
const (
	maxAuditBytes = 64 << 20
	auditFiles    = 8
)

// guards stand before an agent's doors.
type guards struct {
	gate     *tokens.Gate // nil where everybody may do everything
	httpGate api.Gate     // nil if gate is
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
	g.link.Refused = g.refused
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

// agentFiles are those with which agents reach each other.
func agentFiles(cfg config.TLS) tlsconfig.Files {
	return tlsconfig.Files{Cert: cfg.CertFile, Key: cfg.KeyFile, CA: cfg.CAFile, ServerName: cfg.ServerName}
}

// useNomadLogin sets the gate for HTTP. The link keeps the gate that knows no Nomad tokens.
func (g *guards) useNomadLogin(settings *reloader, client *nomad.Client) {
	if g.gate != nil {
		g.httpGate = g.gate.WithNomad(client.Identify, func() auth.NomadLogin { return settings.config().NomadLogin })
	}
}

// refused notes a node that was sent away.
func (g *guards) refused(who auth.Token, from string, err error) {
	status := http.StatusForbidden
	if who.ID == "" {
		status = http.StatusUnauthorized
	}
	g.audit.Write(audit.Entry{Time: time.Now().UTC(), Token: who.ID, Name: who.Name, Role: string(who.Role), Tenant: who.Tenant, Node: who.Node,
		Address: from, Method: "LINK", Why: auth.Hide(err.Error()), Status: status})
}

// warnOfPlainTokens warns if tokens cross the network without TLS.
func warnOfPlainTokens(cfg *config.Agent, log hclog.Logger) {
	setting, address := cfg.NetworkAddress()
	if setting != "" && cfg.TLS.CertFile == "" {
		log.Warn("TLS is disabled, so tokens are sent in plain text: add a tls block", setting, address)
	}
}

// followTokens keeps the gate's tokens as they are in Consul, whoever leads.
func (a *agent) followTokens(ctx context.Context, log hclog.Logger) error {
	return a.store.Follow(ctx, auth.Key(""), func(all []consul.KV) {
		records := make([]auth.Record, 0, len(all))
		for _, kv := range all {
			record, err := auth.Decode(kv.Key, kv.Value)
			if err != nil {
				if !errors.Is(err, gang.ErrLaterSchema) {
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
