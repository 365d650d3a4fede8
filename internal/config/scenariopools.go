package config

import (
	"time"

	"github.com/gangd/gangd/internal/fleet/capacity"
)

// ScenarioCapacity is a scenario's pools, and how their provider behaves.
type ScenarioCapacity struct {
	capacity.Config
	// Markets holds the simulated provider of each pool, keyed by pool name.
	Markets map[string]*Market
}

// Market holds the true behavior of a simulated pool, which the planner does not know.
type Market struct {
	// Boot is the true mean boot time. Zero means the configured one.
	Boot time.Duration
	// ReclaimMean is the mean time between events in which the provider takes back the whole pool. StockoutMean is
	// the mean time between other stock-outs, in which the provider has no nodes to deliver. Zero means never.
	ReclaimMean, StockoutMean time.Duration
	// Notice is the time from a spot notice to termination.
	Notice time.Duration
	// Stockout is how long orders go unfilled after a reclaim or a stock-out.
	Stockout time.Duration
}

func (r *scenarioReader) poolBlocks() []blockSchema {
	c := &r.scenario.Capacity
	pools := newPoolsReader(&r.rulesReader, &c.Config, &r.scenario.Rules.Levels, maxNodes)
	c.Markets = make(map[string]*Market)
	pools.extraAttributes = func(pool string) []attribute {
		m := &Market{Notice: 2 * time.Minute, Stockout: 30 * time.Minute}
		c.Markets[pool] = m
		const year = 365 * 24 * time.Hour
		return []attribute{
			{name: "actual_boot_time", set: durationBetween(&m.Boot, time.Second, maxScalingDelay), def: "`boot_time`",
				doc: "The true mean boot time, which the planner does not know. Each boot varies by up to 10%."},
			{name: "reclaim_mtbf", set: durationBetween(&m.ReclaimMean, time.Minute, year), def: "never",
				doc: "The mean time between reclaims of a whole spot pool."},
			{name: "reclaim_notice", set: durationBetween(&m.Notice, 0, maxScalingDelay), def: `"2m"`,
				doc: "The time from a reclaim's notice to termination."},
			{name: "stockout_mtbf", set: durationBetween(&m.StockoutMean, time.Minute, year), def: "never",
				doc: "The mean time between stock-outs without a reclaim."},
			{name: "stockout_time", set: durationBetween(&m.Stockout, 0, year), def: `"30m"`,
				doc: "How long orders go unfilled after a reclaim or a stock-out."},
		}
	}
	return pools.blocks()
}
