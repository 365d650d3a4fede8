package main

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/nomad-autoscaler/plugins/apm"
	"github.com/hashicorp/nomad-autoscaler/plugins/base"
	"github.com/hashicorp/nomad-autoscaler/sdk"
	"github.com/hashicorp/nomad-autoscaler/sdk/helper/nomad"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/plugins/autoscaler/guard"
)

// pluginName must equal the name of the binary.
const pluginName = "gangd-autoscaler"

// recoverable rewords the two phrases for which Autoscaler 0.5.0 stops every policy for
// ten seconds and forgets the actions in progress (isUnrecoverableError in its policy manager).
var recoverable = strings.NewReplacer("connection refused", "connection was refused", "EOF", "end of stream")

// apmPlugin never caches or guesses a count: an error leaves a pool as it is, whereas a
// wrong count removes nodes.
type apmPlugin struct {
	agents atomic.Pointer[agents]
	guard  atomic.Pointer[guard.Proxy]
	served sync.Map // the last count, by pool name
}

var _ apm.APM = (*apmPlugin)(nil)

func (*apmPlugin) PluginInfo() (*base.PluginInfo, error) {
	return &base.PluginInfo{Name: pluginName, PluginType: sdk.PluginTypeAPM}, nil
}

// SetConfig is called at startup and on reload. It does not contact gangd.
func (p *apmPlugin) SetConfig(config map[string]string) error {
	a, err := newAgents(config)
	if err != nil {
		return err
	}
	var proxy *guard.Proxy
	if path := strings.TrimPrefix(config["guard_socket"], "unix://"); path != "" {
		if proxy, err = guard.Listen(path, nomad.ConfigFromNamespacedMap(config)); err != nil {
			return fmt.Errorf("guard_socket: %w", err)
		}
	}
	if old := p.guard.Swap(proxy); old != nil {
		_ = old.Close() // nothing is buffered
	}
	if old := p.agents.Swap(a); old != nil {
		old.http.CloseIdleConnections()
	}
	return nil
}

// Query returns the current wanted count of the named pool, whatever the time range.
func (p *apmPlugin) Query(pool string, _ sdk.TimeRange) (sdk.TimestampedMetrics, error) {
	count, err := p.wanted(strings.TrimSpace(pool))
	if err != nil {
		return nil, errors.New(recoverable.Replace(err.Error()))
	}
	return sdk.TimestampedMetrics{{Timestamp: time.Now(), Value: float64(count)}}, nil
}

func (p *apmPlugin) QueryMultiple(pool string, r sdk.TimeRange) ([]sdk.TimestampedMetrics, error) {
	series, err := p.Query(pool, r)
	if err != nil {
		return nil, err
	}
	return []sdk.TimestampedMetrics{series}, nil
}

func (p *apmPlugin) wanted(name string) (int, error) {
	a := p.agents.Load()
	if a == nil {
		return 0, errors.New("the plugin is not configured")
	}
	pools, err := a.pools()
	if err != nil {
		return 0, fmt.Errorf("query pool %q: %w", name, err)
	}
	var names []string
	for _, pool := range pools {
		if pool.Name == name {
			return pool.Wanted, p.checkGuard(pool)
		}
		names = append(names, pool.Name)
	}
	if len(names) == 0 {
		return 0, fmt.Errorf("unknown pool %q: gangd's configuration has no pool blocks", name)
	}
	return 0, fmt.Errorf("unknown pool %q: the query must be one of %s", name, strings.Join(names, ", "))
}

// checkGuard refuses to shrink a pool unless a target uses the guard. A policy queries its target before its check.
func (p *apmPlugin) checkGuard(pool client.PoolStatus) error {
	nodes := pool.Ready + pool.Pending + pool.Draining + pool.Unavailable // an upper bound, which includes new orders
	if served, ok := p.served.Load(pool.Name); ok {
		nodes = max(pool.Ready, min(nodes, served.(int)))
	}
	if proxy := p.guard.Load(); pool.Wanted >= nodes || proxy != nil && proxy.Used() {
		p.served.Store(pool.Name, pool.Wanted)
		return nil
	}
	return fmt.Errorf("refusing to shrink pool %q from %d to %d nodes, which could discard partial output and logs: "+
		"no target uses the guard. In the Autoscaler's agent configuration, set guard_socket to a PATH in the apm block, "+
		"and nomad_address to unix://PATH in each target block", pool.Name, nodes, pool.Wanted)
}
