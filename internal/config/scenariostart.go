package config

import (
	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// start reads the agent's start block. Simulated launches never time out, so ready_timeout
// is validated and has no effect.
func (r *scenarioReader) start(b *hcl.Block) {
	start := defaultAgent().Start
	if r.scenario.LaneIdle != nil {
		start.LaneIdle = *r.scenario.LaneIdle
	}
	r.read(b.Body, []attribute{
		{name: "ready_timeout", set: timeout(&start.ReadyTimeout), doc: "Has no effect, because simulated launches never time out."},
		{name: "lane_idle", set: duration(&start.LaneIdle), def: `"5m"`,
			doc: "How long an idle lane stays open and keeps its weights. `0s` disables warm lanes."},
	})
	r.scenario.LaneIdle = new(start.LaneIdle)
}

// UseAgentDefaults makes lanes take time to open and, unless the scenario sets lane_idle,
// close after the agent's default idle timeout.
func (s *Scenario) UseAgentDefaults() {
	s.Rules.Opening = gang.LaneOpenTime
	if s.LaneIdle == nil {
		s.LaneIdle = new(defaultAgent().Start.LaneIdle)
	}
}

// EngineRulesUnder returns EngineRules with the given scheduling policy. As in the agent, a lane_idle of zero
// disables the rules for warm lanes.
func (s *Scenario) EngineRulesUnder(policy scheduler.Policy) scheduler.Config {
	rules := s.EngineRules()
	rules.Policy = policy
	if s.LaneIdle != nil && *s.LaneIdle == 0 {
		rules.Opening = 0
		rules.Policy.NoWarmPools = true
	}
	return rules
}
