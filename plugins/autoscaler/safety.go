package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/nomad-autoscaler/agent/config"
	"github.com/hashicorp/nomad-autoscaler/sdk"
	"github.com/hashicorp/nomad-autoscaler/sdk/helper/nomad"
	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/plugins/autoscaler/guard"
)

// safety keeps the Autoscaler from removing a node with uploads. If all targets use the proxy, that suffices.
// Otherwise, it withholds a count below a group's size until the pool is prepared.
type safety struct {
	proxy *guard.Proxy
	// bypassed says why a target may not use the proxy.
	bypassed error
	// unconfigured says why the Autoscaler's configuration is unknown.
	unconfigured error

	nomad    *api.Client
	policies policies
	targets  *targets
}

// newSafety takes the plugin's settings, the Autoscaler's command line, and the policies from before a reload.
func newSafety(settings map[string]string, args []string, earlier policies) (*safety, error) {
	nomadClient, err := api.NewClient(nomad.ConfigFromNamespacedMap(settings))
	if err != nil {
		return nil, err
	}
	s := &safety{
		bypassed: errors.New("set guard_socket to a PATH in the apm block, and nomad_address to unix://PATH in each target block"),
		nomad:    nomadClient,
		policies: earlier,
	}
	socket := strings.TrimPrefix(settings["guard_socket"], "unix://")
	if socket != "" {
		if s.proxy, err = guard.Listen(socket, nomad.ConfigFromNamespacedMap(settings)); err != nil {
			return nil, fmt.Errorf("guard_socket: %w", err)
		}
	}
	var agent *config.Agent
	if agent, s.unconfigured = loadAgent(args); s.unconfigured != nil {
		return s, nil // an error here would stop the Autoscaler's other policies too
	}
	inherited := nomad.ConfigFromNamespacedMap(settings) // this includes the Autoscaler's flags
	if !inherits(settings) {
		inherited = nomad.MergeDefaultWithAgentConfig(agent.Nomad)
	}
	s.policies, s.targets = loadPolicies(agent, settings["address"], earlier), newTargets(agent, inherited)
	if socket != "" {
		s.bypassed = checkTargets(agent, socket)
	}
	return s, nil
}

func (s *safety) close() {
	if s.proxy != nil {
		_ = s.proxy.Close() // nothing is buffered
	}
	if s.targets != nil {
		s.targets.close()
	}
}

// allow fails unless the Autoscaler may apply a pool's wanted count.
func (s *safety) allow(pool client.PoolStatus) error {
	if s.unconfigured != nil {
		return fmt.Errorf("pool %q cannot be scaled without the Autoscaler's configuration: %w", pool.Name, s.unconfigured)
	}
	if s.bypassed == nil {
		return nil
	}
	policies, err := s.policies.of(pool.Name)
	for i := 0; err == nil && i < len(policies); i++ {
		err = s.allowPolicy(pool, policies[i])
	}
	if err != nil {
		return fmt.Errorf("pool %q cannot be set to %d yet: %w. The guard avoids these waits: %w", pool.Name, pool.Wanted, err, s.bypassed)
	}
	return nil
}

func (s *safety) allowPolicy(pool client.PoolStatus, policy *sdk.ScalingPolicy) error {
	size, err := s.targets.size(policy.Target)
	if err != nil {
		return fmt.Errorf("read its group's size from target %q (restart the Autoscaler if policy %q has changed): %w", policy.Target.Name, policy.ID, err)
	}
	if size <= pool.Ready+pool.Draining { // its overdue orders were withdrawn
		pool.Pending, pool.Overdue = pool.Pending-pool.Overdue, 0
	}
	nodes := pool.Ready + pool.Pending + pool.Draining + pool.Unavailable
	applied := min(max(pool.Wanted, int(policy.Min)), int(policy.Max))
	switch {
	case applied >= size || pool.Wanted == size:
		return nil
	case applied < pool.Wanted:
		err = fmt.Errorf("that is above the max of policy %q; raise it, and restart the Autoscaler", policy.ID)
	case size > nodes && (s.policies.mayQueue() || nodes > 0 && pool.Wanted >= nodes): // one could join and take work before the action
		err = fmt.Errorf("gangd knows of only %d; wait if the others are booting, or else remove them at the cloud, lowering the size", nodes)
	default:
		if err = guard.PrepareShrink(s.nomad, pool); err == nil {
			return nil
		}
	}
	return fmt.Errorf("its group has size %d: %w", size, err)
}
