// Package longrun tests that tiers, guarantees and fair share hold for gangs that run for days.
// Its tests judge the scheduler from the simulator's records alone.
package longrun
