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

// createSession creates the session for the lock. It does not use serfHealth, because nodes that cannot reach the
// leader's host can convince Consul's gossip that the host has failed, which would depose a healthy leader.
func (c *candidacy) createSession(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// Build the request by hand. Session().Create omits an empty NodeChecks, and Consul then defaults to serfHealth.
	request := map[string]any{
		"Name":          "gangd leader " + c.store.identity.Name,
		"LockDelay":     lockDelay.String(),
		"Behavior":      api.SessionBehaviorRelease,
		"TTL":           sessionTTL.String(),
		"NodeChecks":    []string{},
		"ServiceChecks": []api.ServiceCheck{{ID: c.checkID}},
	}
	var created struct{ ID string }
	create := func() error {
		_, err := c.store.client.Raw().Write("/v1/session/create", request, &created, new(api.WriteOptions).WithContext(ctx))
		return err
	}
	err := create()
	if refusal := minimumTTLPattern.FindStringSubmatch(fmt.Sprint(err)); refusal != nil {
		request["TTL"] = refusal[1]
		err = create()
	}
	if err != nil {
		return fmt.Errorf("create a session in Consul: %w", err)
	}
	c.session = created.ID
	return nil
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

func (c *candidacy) destroySession(ctx context.Context) {
	if c.session == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if _, err := c.store.client.Session().Destroy(c.session, new(api.WriteOptions).WithContext(ctx)); err != nil {
		c.store.log.Warn("failed to destroy a session; it will expire with its health check", "session", c.session, "error", err)
	}
}
