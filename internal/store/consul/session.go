package consul

import (
	"context"
	"fmt"
	"regexp"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/retry"
)

const (
	// sessionTTL ends the session of an agent whose host has died. Consul may take up to twice this time. Candidates
	// release the agent's lock sooner.
	sessionTTL        = 10 * time.Second
	sessionRenewEvery = 2 * time.Second
)

// minimumTTLPattern extracts session_ttl_min from the error with which Consul refuses a session. Only Consul's servers know
// that setting.
var minimumTTLPattern = regexp.MustCompile(`Invalid Session TTL.* must be between \[([^=]+)=`)

// createSession creates a session that depends on checks. It does not use serfHealth, because nodes that cannot reach
// the leader's host can convince Consul's gossip that the host has failed, which would depose a healthy leader.
func (s *Store) createSession(ctx context.Context, purpose string, checks []api.ServiceCheck) (id string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// Build the request by hand. Session().Create omits an empty NodeChecks, and Consul then defaults to serfHealth.
	request := map[string]any{
		"Name":          purpose + " " + s.identity.Name,
		"LockDelay":     lockDelay.String(),
		"Behavior":      api.SessionBehaviorRelease,
		"TTL":           sessionTTL.String(),
		"NodeChecks":    []string{},
		"ServiceChecks": checks,
	}
	var created struct{ ID string }
	create := func() error {
		_, err := s.client.Raw().Write("/v1/session/create", request, &created, new(api.WriteOptions).WithContext(ctx))
		return err
	}
	err := create()
	if refusal := minimumTTLPattern.FindStringSubmatch(fmt.Sprint(err)); refusal != nil {
		request["TTL"] = refusal[1]
		err = create()
	}
	if err != nil {
		return "", fmt.Errorf("create a session in Consul: %w", err)
	}
	return created.ID, nil
}

// renewSession renews the session until ctx ends. Unlike Session().RenewPeriodic, it never gives up.
func (c *candidacy) renewSession(ctx context.Context) {
	for retry.Sleep(ctx, sessionRenewEvery) == nil {
		request, cancel := context.WithTimeout(ctx, sessionRenewEvery)
		_, _, err := c.store.client.Session().Renew(c.session, new(api.WriteOptions).WithContext(request))
		cancel()
		if err != nil && ctx.Err() == nil {
			c.store.log.Debug("failed to renew a session", "session", c.session, "error", err)
		}
	}
}

func (s *Store) destroySession(ctx context.Context, id string) {
	if id == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if _, err := s.client.Session().Destroy(id, new(api.WriteOptions).WithContext(ctx)); err != nil {
		s.log.Warn("failed to destroy a session; it will expire", "session", id, "error", err)
	}
}
