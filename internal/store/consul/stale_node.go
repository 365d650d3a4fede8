package consul

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/consul/api"
)

// A snapshot includes Consul's catalog. If it is restored onto a new host that has the name of an old one, the catalog
// reserves that name for the old node ID, and refuses every update from the new host's Consul agent. Consul never
// repairs this, because gossip reports a live member of that name (ensureNoNodeWithSimilarNameTxn in
// agent/consul/state/catalog.go). gangd's services and checks then stay out of the catalog, so it cannot create a
// session, and nodes cannot find it.
//
// The node's entry is not gangd's to delete, and its token may not do so. But the token may write gangd's own services,
// so gangd writes those to the catalog itself. Their checks then do not expire, which does not delay a failover,
// because that depends on heartbeats.

// register registers the agent's services for a new candidacy, whether or not the local node is stale.
func (s *Store) register(ctx context.Context, checkID string) error {
	node, err := s.findStaleNode(ctx)
	if err != nil && ctx.Err() == nil {
		s.log.Warn("failed to check this node's entry in Consul's catalog", "error", err) // the entry is almost always right
	}
	s.staleNode.Store(node)
	if node == nil {
		return s.registerCheck(ctx, checkID)
	}
	s.log.Warn("Consul's catalog reserves this node's name for an older node, as after a restore onto new servers; "+
		"gangd works, but Consul cannot update the node's services and checks: see docs/operate/recovery.md#backup-and-restore", "node", node.Name)
	// The Consul agent takes over once an operator repairs the catalog. Until then, it may panic on a service that only
	// the catalog has (setServiceStateLocked in agent/local/state.go), so keepPassing repeats this call.
	if err := s.registerCheck(ctx, checkID); err != nil {
		s.log.Debug("failed to register with the Consul agent of a stale node", "error", err)
	}
	return s.publish(ctx, node, checkID)
}

// findStaleNode returns the gossip member of the local Consul agent if the catalog has another node ID under its
// name, and otherwise nil.
func (s *Store) findStaleNode(ctx context.Context) (*api.AgentMember, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	name, err := s.localNodeName(ctx)
	if err != nil {
		return nil, err
	}
	entry, _, err := s.client.Catalog().Node(name, new(api.QueryOptions).WithContext(ctx))
	if err != nil {
		return nil, fmt.Errorf("look up node %s in Consul: %w", name, err)
	}
	if entry == nil || entry.Node == nil {
		return nil, nil
	}
	stale, err := s.staleMembers(ctx, map[string]string{name: entry.Node.ID})
	if len(stale) == 0 {
		return nil, err
	}
	return stale[0], nil
}

// StaleNodes returns the sorted names of the stale Consul nodes on which gangd's agents are registered.
func (s *Store) StaleNodes(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	services, _, err := s.client.Catalog().Service(HTTPService, "", new(api.QueryOptions).WithContext(ctx))
	if err != nil {
		return nil, fmt.Errorf("list gangd's agents in Consul: %w", err)
	}
	catalogIDs := make(map[string]string)
	for _, service := range services {
		catalogIDs[service.Node] = service.ID // the ID of the node
	}
	stale, err := s.staleMembers(ctx, catalogIDs)
	var names []string
	for _, member := range stale {
		names = append(names, member.Name)
	}
	slices.Sort(names)
	return names, err
}

// staleMembers returns the gossip members for whose name catalogIDs has another node ID.
func (s *Store) staleMembers(ctx context.Context, catalogIDs map[string]string) ([]*api.AgentMember, error) {
	var members []*api.AgentMember
	opts := new(api.QueryOptions).WithContext(ctx)
	if _, err := s.client.Raw().Query("/v1/agent/members", &members, opts); err != nil { // Agent().Members takes no context
		return nil, fmt.Errorf("list Consul's members: %w", err)
	}
	return slices.DeleteFunc(members, func(member *api.AgentMember) bool {
		id := catalogIDs[member.Name]
		return id == "" || id == member.Tags["id"]
	}), nil
}

// localNodeName returns the node name of the local Consul agent. gangd's token may not read the agent's
// configuration, but a new session has that name.
func (s *Store) localNodeName(ctx context.Context) (string, error) {
	id, err := s.createSession(ctx, "gangd probe", nil)
	if err != nil {
		return "", err
	}
	defer s.destroySession(context.WithoutCancel(ctx), id)
	session, _, err := s.client.Session().Info(id, new(api.QueryOptions).WithContext(ctx))
	if err != nil {
		return "", fmt.Errorf("look up session %s in Consul: %w", id, err)
	}
	if session == nil {
		return "", fmt.Errorf("session %s has vanished from Consul", id)
	}
	return session.Node, nil
}

// publish writes this agent's services to the catalog. Like registerCheck, it replaces their earlier checks, which
// invalidates the sessions that depend on them.
func (s *Store) publish(ctx context.Context, node *api.AgentMember, checkID string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := s.unpublish(ctx, node); err != nil {
		return err
	}
	for _, service := range s.registrations(checkID) {
		entry := &api.CatalogRegistration{
			Node: node.Name, SkipNodeUpdate: true,
			// The catalog's address of the node is the old host's, so the service needs its own.
			Service: &api.AgentService{ID: service.ID, Service: service.Name, Address: cmp.Or(service.Address, node.Addr), Port: service.Port},
			Check:   &api.AgentCheck{CheckID: service.Check.CheckID, Name: service.Check.Name, ServiceID: service.ID, Status: api.HealthPassing},
		}
		if _, err := s.client.Catalog().Register(entry, new(api.WriteOptions).WithContext(ctx)); err != nil {
			return fmt.Errorf("write service %s to Consul's catalog: %w", service.ID, err)
		}
	}
	return nil
}

// unpublish removes this agent's services from the catalog, with their checks.
func (s *Store) unpublish(ctx context.Context, node *api.AgentMember) error {
	// With ACLs, Consul refuses to remove an unknown service, so list them first. Catalog().Node would hide them, because
	// Consul 1.14 checks their IDs against the token's service names.
	list, _, err := s.client.Catalog().NodeServiceList(node.Name, new(api.QueryOptions).WithContext(ctx))
	if err != nil {
		return fmt.Errorf("list the services of node %s in Consul: %w", node.Name, err)
	}
	if list == nil {
		return nil
	}
	for _, service := range list.Services {
		if !slices.Contains(s.serviceIDs(), service.ID) {
			continue
		}
		removal := &api.CatalogDeregistration{Node: node.Name, ServiceID: service.ID}
		if _, err := s.client.Catalog().Deregister(removal, new(api.WriteOptions).WithContext(ctx)); err != nil {
			return fmt.Errorf("remove service %s from Consul's catalog: %w", service.ID, err)
		}
	}
	return nil
}
