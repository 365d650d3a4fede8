package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/nomad-autoscaler/plugins/apm"
	"github.com/hashicorp/nomad-autoscaler/plugins/base"
	"github.com/hashicorp/nomad-autoscaler/sdk"
	"github.com/hashicorp/nomad-autoscaler/sdk/helper/nomad"
	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/plugins/autoscaler/guard"
)

// pluginName must equal the name of the binary.
const pluginName = "gangd-autoscaler"

// concurrentActions is the Autoscaler's default limit. Further actions wait, while an unexpected node could join and take work.
const concurrentActions = 10

const resetAdvice = "Only if the group's desired size at the cloud, including unfilled orders, equals the ready plus draining nodes in `gangd pools`, " +
	"reset the pool: reload every gangd agent without the pool block, then with it"

// noChange leaves a group as it is without logging an error: the pass-through strategy finds NaN neither above nor below the count.
var noChange = math.NaN()

// recoverable rewords the two phrases for which Autoscaler 0.5.0 stops every policy for
// ten seconds and forgets the actions in progress (isUnrecoverableError in its policy manager).
var recoverable = strings.NewReplacer("connection refused", "connection was refused", "EOF", "end of stream")

// apmPlugin never guesses a count: an error or noChange leaves a pool as it is,
// whereas a wrong count removes nodes.
type apmPlugin struct {
	agents atomic.Pointer[agents]
	guard  atomic.Pointer[guardState]
	// agentArgs is the Autoscaler's command line.
	agentArgs []string
}

type guardState struct {
	nomad *api.Client
	proxy *guard.Proxy
	// bypassed says why a target may not use the proxy.
	bypassed error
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
	g := &guardState{bypassed: errors.New("set guard_socket to a PATH in the apm block, and nomad_address to unix://PATH in each target block")}
	if g.nomad, err = api.NewClient(nomad.ConfigFromNamespacedMap(config)); err != nil {
		return err
	}
	if path := strings.TrimPrefix(config["guard_socket"], "unix://"); path != "" {
		if g.proxy, err = guard.Listen(path, nomad.ConfigFromNamespacedMap(config)); err != nil {
			return fmt.Errorf("guard_socket: %w", err)
		}
		g.bypassed = checkTargets(p.agentArgs, path)
	}
	if old := p.guard.Swap(g); old != nil && old.proxy != nil {
		_ = old.proxy.Close() // nothing is buffered
	}
	if old := p.agents.Swap(a); old != nil {
		old.http.CloseIdleConnections()
	}
	return nil
}

// Query returns the current wanted count of the named pool, or noChange, whatever the time range.
func (p *apmPlugin) Query(pool string, _ sdk.TimeRange) (sdk.TimestampedMetrics, error) {
	count, err := p.wanted(strings.TrimSpace(pool))
	if err != nil {
		return nil, errors.New(recoverable.Replace(err.Error()))
	}
	return sdk.TimestampedMetrics{{Timestamp: time.Now(), Value: count}}, nil
}

func (p *apmPlugin) QueryMultiple(pool string, r sdk.TimeRange) ([]sdk.TimestampedMetrics, error) {
	series, err := p.Query(pool, r)
	if err != nil {
		return nil, err
	}
	return []sdk.TimestampedMetrics{series}, nil
}

func (p *apmPlugin) wanted(name string) (float64, error) {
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
			return p.safeCount(pool, len(pools))
		}
		names = append(names, pool.Name)
	}
	if len(names) == 0 {
		return 0, fmt.Errorf("unknown pool %q: gangd's configuration has no pool blocks", name)
	}
	return 0, fmt.Errorf("unknown pool %q: the query must be one of %s", name, strings.Join(names, ", "))
}

// safeCount withholds a count that may be below the cloud's while a target could remove a node with uploads.
func (p *apmPlugin) safeCount(pool client.PoolStatus, pools int) (float64, error) {
	g := p.guard.Load()
	nodes := pool.Ready + pool.Pending + pool.Draining + pool.Unavailable
	size := cmp.Or(pool.SizeBound, nodes) // a 0.3 leader sends none
	ordering := pool.Pending > pool.Overdue || pool.Pending > 0 && pool.Wanted >= nodes
	var err error
	switch {
	case g.bypassed == nil:
	case pool.Pending == pool.Starting && (pool.Wanted >= size || ordering):
		return noChange, nil // any count would be below the cloud's if the group was enlarged by hand
	case pool.Wanted >= size:
	case ordering && size <= pool.Max:
		return float64(size), nil // gangd adopts any extra nodes
	case ordering:
		err = errors.New("the count at the cloud may be above the pool's max, so its orders wait. " + resetAdvice)
	case size > nodes && (pools > concurrentActions || nodes > 0 && pool.Wanted >= nodes):
		err = errors.New("the cloud may still count nodes that are unreachable, or were removed without node_purge; remove any dead machines there, lowering the group's size. " + resetAdvice)
	default:
		err = guard.PrepareShrink(g.nomad, pool)
		if errors.Is(err, guard.ErrOrdersPending) { // all are overdue, and may never arrive
			err = fmt.Errorf("%w; withdraw the unfilled orders at the cloud. %s", err, resetAdvice)
		}
	}
	if err != nil {
		return 0, fmt.Errorf("pool %q, whose size may be %d, cannot be set to %d yet: %w. The guard avoids these waits: %w",
			pool.Name, size, pool.Wanted, err, g.bypassed)
	}
	return float64(pool.Wanted), nil
}
