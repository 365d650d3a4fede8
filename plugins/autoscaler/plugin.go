package main

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/nomad-autoscaler/plugins/apm"
	"github.com/hashicorp/nomad-autoscaler/plugins/base"
	"github.com/hashicorp/nomad-autoscaler/sdk"
	"github.com/hashicorp/nomad-autoscaler/sdk/helper/nomad"

	"github.com/gangd/gangd/plugins/autoscaler/guard"
)

// pluginName must equal the name of the binary.
const pluginName = "gangd-autoscaler"

var errNoGuard = errors.New("guard_socket is required, because a node could otherwise be removed before it has uploaded its files: " +
	`set guard_socket = "PATH", and nomad_address = "unix://PATH" in the config of each target block`)

// fatalPhraseRewriter rewords two phrases in error messages. If an error contains either one, Autoscaler 0.5.0 stops
// every policy for ten seconds, and drops the actions in progress (see isUnrecoverableError in its policy manager).
var fatalPhraseRewriter = strings.NewReplacer("connection refused", "connection was refused", "EOF", "end of stream")

// apmPlugin implements the Autoscaler's APM interface. It never caches or guesses a node count: an error leaves a
// pool unchanged, whereas a wrong count removes nodes.
type apmPlugin struct {
	agents atomic.Pointer[agents]
	proxy  atomic.Pointer[guard.Proxy]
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
	socket := strings.TrimPrefix(config["guard_socket"], "unix://")
	if socket == "" {
		return errNoGuard
	}
	proxy, err := guard.Listen(socket, nomad.ConfigFromNamespacedMap(config))
	if err != nil {
		return fmt.Errorf("guard_socket: %w", err)
	}
	if old := p.proxy.Swap(proxy); old != nil {
		_ = old.Close() // nothing is buffered, so a failed close loses nothing
	}
	if old := p.agents.Swap(a); old != nil {
		old.http.CloseIdleConnections()
	}
	return nil
}

// Query returns the node count that gangd currently wants in the named pool. It ignores the time range.
func (p *apmPlugin) Query(pool string, _ sdk.TimeRange) (sdk.TimestampedMetrics, error) {
	count, err := p.wantedNodes(strings.TrimSpace(pool))
	if err != nil {
		return nil, errors.New(fatalPhraseRewriter.Replace(err.Error()))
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

func (p *apmPlugin) wantedNodes(name string) (int, error) {
	a := p.agents.Load()
	if a == nil {
		return 0, errors.New("the plugin is not configured")
	}
	if err := p.proxy.Load().CheckUsed(); err != nil {
		return 0, fmt.Errorf("query pool %q: %w", name, err)
	}
	pools, err := a.pools()
	if err != nil {
		return 0, fmt.Errorf("query pool %q: %w", name, err)
	}
	var names []string
	for _, pool := range pools {
		if pool.Name == name {
			return pool.Wanted, nil
		}
		names = append(names, pool.Name)
	}
	if len(names) == 0 {
		return 0, fmt.Errorf("unknown pool %q: gangd's configuration has no pool blocks", name)
	}
	return 0, fmt.Errorf("unknown pool %q: the query must be one of %s", name, strings.Join(names, ", "))
}
