package consul

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
)

// HTTPService is the name of gangd's API in Consul's catalog. Nodes use gang.LinkService instead.
const HTTPService = "gangd"

const (
	// checkTTL is how long an unresponsive agent stays healthy in the catalog. Candidates release its lock sooner:
	// see heartbeat.go.
	checkTTL = 5 * time.Second
	// checkRefreshInterval is the refresh interval of the check. It is short enough for the check to survive a stall
	// of contactTimeout.
	checkRefreshInterval = 500 * time.Millisecond
	// checkRefreshTimeout is the timeout of one refresh.
	checkRefreshTimeout = time.Second
	// staleNodeRetry is the pause after the Consul agent of a stale node has refused the services: see stale_node.go.
	staleNodeRetry = 30 * time.Second
	// deregisterAfter is how long Consul keeps the services of an agent that died without deregistering.
	deregisterAfter = "30m"
)

func (s *Store) httpID() string { return HTTPService + ":" + s.identity.Name }
func (s *Store) linkID() string { return gang.LinkService + ":" + s.identity.Name }

func (s *Store) serviceIDs() []string { return []string{s.httpID(), s.linkID()} }

// registerCheck registers the agent's two services with the local Consul agent.
//
// Earlier checks are replaced, whether this process or a previous one registered them, which invalidates the sessions
// that depend on them. Otherwise a restarted agent would keep alive the lock that its previous process held when it
// died.
func (s *Store) registerCheck(ctx context.Context, checkID string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	opts := api.ServiceRegisterOpts{ReplaceExistingChecks: true}.WithContext(ctx)
	for _, service := range s.registrations(checkID) {
		if err := s.client.Agent().ServiceRegisterOpts(service, opts); err != nil {
			return fmt.Errorf("register service %s in Consul: %w", service.ID, err)
		}
	}
	return nil
}

// registrations returns the agent's two services. The HTTP service gets a TTL check with the given ID, and the link
// service gets an alias of that check.
func (s *Store) registrations(checkID string) []*api.AgentServiceRegistration {
	alive := &api.AgentServiceCheck{
		CheckID: checkID, Name: "gangd agent liveness", TTL: checkTTL.String(),
		Status: api.HealthPassing, DeregisterCriticalServiceAfter: deregisterAfter,
	}
	alias := &api.AgentServiceCheck{
		CheckID: s.linkID() + ":alias", Name: alive.Name, AliasService: s.httpID(),
		Status: api.HealthPassing, DeregisterCriticalServiceAfter: deregisterAfter,
	}
	return []*api.AgentServiceRegistration{
		s.newRegistration(s.httpID(), HTTPService, s.identity.HTTPAddr, alive),
		s.newRegistration(s.linkID(), gang.LinkService, s.identity.LinkAddr, alias),
	}
}

func (s *Store) newRegistration(id, name, addr string, check *api.AgentServiceCheck) *api.AgentServiceRegistration {
	host, port, _ := splitAddr(addr) // Open has validated it
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		host = "" // Consul then uses its agent's address
	}
	return &api.AgentServiceRegistration{ID: id, Name: name, Address: host, Port: port, Check: check}
}

// Deregister removes the agent's services, which also releases its lock. An agent calls it on shutdown, so that nodes
// stop trying to reach it.
func (s *Store) Deregister(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var errs []error
	for _, id := range s.serviceIDs() {
		err := s.client.Agent().ServiceDeregisterOpts(id, new(api.QueryOptions).WithContext(ctx))
		if err != nil && !hasStatus(err, http.StatusNotFound) {
			errs = append(errs, fmt.Errorf("deregister service %s in Consul: %w", id, err))
		}
	}
	if node := s.staleNode.Load(); node != nil {
		errs = append(errs, s.unpublish(ctx, node))
	}
	return errors.Join(errs...)
}

func hasStatus(err error, code int) bool {
	var status api.StatusError
	return errors.As(err, &status) && status.Code == code
}

// refreshCheck refreshes the agent's TTL check.
func (s *Store) refreshCheck(ctx context.Context, checkID string) error {
	ctx, cancel := context.WithTimeout(ctx, checkRefreshTimeout)
	defer cancel()
	// The output must not change, because Consul writes each new output through Raft.
	err := s.client.Agent().UpdateTTLOpts(checkID, "", api.HealthPassing, new(api.QueryOptions).WithContext(ctx))
	if err != nil {
		return fmt.Errorf("refresh check %s in Consul: %w", checkID, err)
	}
	return nil
}

// keepPassing refreshes a check until ctx ends.
func (s *Store) keepPassing(ctx context.Context, checkID string) {
	for retry.Sleep(ctx, checkRefreshInterval) == nil {
		err := s.refreshCheck(ctx, checkID)
		hasNoService := hasStatus(err, http.StatusNotFound)
		if hasNoService {
			err = s.registerCheck(ctx, checkID) // the service was deregistered, so register it again for the nodes
		}
		switch {
		case err == nil || ctx.Err() != nil:
		case hasNoService && s.staleNode.Load() != nil:
			_ = retry.Sleep(ctx, staleNodeRetry) // the loop checks ctx
		default:
			s.log.Warn("failed to refresh the agent's health check", "error", err)
		}
	}
}

// waitPassing waits until the servers know that the check passes. They refuse a session that depends on an unknown or
// failing check.
func (s *Store) waitPassing(ctx context.Context, checkID string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var index uint64
	for {
		opts := &api.QueryOptions{RequireConsistent: true, WaitIndex: index, WaitTime: requestTimeout}
		checks, meta, err := s.client.Health().Checks(HTTPService, opts.WithContext(ctx))
		if err != nil {
			return fmt.Errorf("wait for check %s in Consul: %w", checkID, err)
		}
		for _, check := range checks {
			if check.CheckID == checkID && check.Status == api.HealthPassing {
				return nil
			}
		}
		index = meta.LastIndex
	}
}

// Agent is a gangd agent's entry in Consul's catalog.
type Agent struct {
	HTTPAddr string
	// Alive is true if the agent's health check passes.
	Alive bool
}

// Agents returns all registered agents, keyed by name.
func (s *Store) Agents(ctx context.Context) (map[string]Agent, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	found, _, err := s.client.Health().Service(HTTPService, "", false, new(api.QueryOptions).WithContext(ctx))
	if err != nil {
		return nil, fmt.Errorf("list gangd's agents in Consul: %w", err)
	}
	out := make(map[string]Agent)
	for _, e := range found {
		host := e.Service.Address
		if host == "" { // the agent listens on all addresses
			host = e.Node.Address
		}
		out[strings.TrimPrefix(e.Service.ID, HTTPService+":")] = Agent{
			HTTPAddr: net.JoinHostPort(host, strconv.Itoa(e.Service.Port)), Alive: e.Checks.AggregatedStatus() == api.HealthPassing,
		}
	}
	return out, nil
}
