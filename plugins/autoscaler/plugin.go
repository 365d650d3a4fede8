package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/nomad-autoscaler/plugins/apm"
	"github.com/hashicorp/nomad-autoscaler/plugins/base"
	"github.com/hashicorp/nomad-autoscaler/sdk"
)

// pluginName must equal the name of the binary.
const pluginName = "gangd-autoscaler"

// recoverable rewords the two phrases for which Autoscaler 0.5.0 stops every policy for
// ten seconds and forgets the actions in progress (isUnrecoverableError in its policy manager).
var recoverable = strings.NewReplacer("connection refused", "connection was refused", "EOF", "end of stream")

// apmPlugin never guesses a count: an error leaves a pool as it is,
// whereas a wrong count removes nodes.
type apmPlugin struct {
	agents atomic.Pointer[agents]
	safety atomic.Pointer[safety]
	// agentArgs is the Autoscaler's command line.
	agentArgs []string
	// bypassed is true once a target may have bypassed the guard. It stays so, because a reload does not replace every target.
	bypassed atomic.Bool
	// actuators has an *actuator for each pool that was queried without the guard.
	actuators sync.Map
}

var _ apm.APM = (*apmPlugin)(nil)

func (*apmPlugin) PluginInfo() (*base.PluginInfo, error) {
	return &base.PluginInfo{Name: pluginName, PluginType: sdk.PluginTypeAPM}, nil
}

// SetConfig is called at startup and on reload. It does not contact gangd.
func (p *apmPlugin) SetConfig(config map[string]string) error {
	if old := p.safety.Load(); old != nil {
		_ = p.checkFiles(old) // the targets get the new settings even if the plugin rejects its own
	}
	a, err := newAgents(config)
	if err != nil {
		return err
	}
	var policyDir string
	if old := p.safety.Load(); old != nil {
		policyDir = old.policies.dir
	}
	s, err := newSafety(config, p.agentArgs, policyDir)
	if err != nil {
		return err
	}
	if !s.guarded {
		p.bypass()
	}
	if old := p.safety.Swap(s); old != nil {
		old.close()
		p.releaseTargets()
	}
	if old := p.agents.Swap(a); old != nil {
		old.http.CloseIdleConnections()
	}
	return nil
}

// releaseTargets stops the actuators' idle targets.
func (p *apmPlugin) releaseTargets() {
	for _, a := range p.actuators.Range {
		a.(*actuator).release()
	}
}

// Query returns the current wanted count of the named pool, whatever the time range.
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
			return p.serve(name, pool.Wanted)
		}
		names = append(names, pool.Name)
	}
	if len(names) == 0 {
		return 0, fmt.Errorf("unknown pool %q: gangd's configuration has no pool blocks", name)
	}
	return 0, fmt.Errorf("unknown pool %q: the query must be one of %s", name, strings.Join(names, ", "))
}

// serve returns a count to a guarded Autoscaler. For any other, it applies the count itself and returns NaN,
// for which the pass-through strategy takes no action.
func (p *apmPlugin) serve(pool string, wanted int) (float64, error) {
	s := p.safety.Load()
	if err := cmp.Or(s.unconfigured, p.checkFiles(s)); err != nil {
		return 0, fmt.Errorf("pool %q cannot be scaled without the Autoscaler's configuration: %w", pool, err)
	}
	if !p.bypassed.Load() {
		return float64(wanted), nil
	}
	a, _ := p.actuators.LoadOrStore(pool, new(actuator))
	if err := a.(*actuator).evaluate(s, pool, wanted); err != nil {
		return 0, fmt.Errorf("pool %q cannot be set to %d by the plugin, which scales until the Autoscaler starts with guard_socket in all targets: %w", pool, wanted, err)
	}
	return math.NaN(), nil
}

// checkFiles looks for a target that no longer uses the guard, because a reload may reach it before the plugin.
func (p *apmPlugin) checkFiles(s *safety) error {
	if p.bypassed.Load() {
		return nil
	}
	agent, err := loadAgent(p.agentArgs)
	if err == nil && !allTargetsUse(agent, s.socket) {
		p.bypass()
	}
	return err
}

func (p *apmPlugin) bypass() {
	if !p.bypassed.Swap(true) {
		hclog.Default().Info("not all targets use guard_socket, so this plugin scales the groups until the Autoscaler restarts")
	}
}
