package policy

import (
	"fmt"
	"time"
)

// Period is a calendar period in UTC, as in usage reports.
type Period string

// The periods of a budget. A week begins on Monday.
const (
	Day   Period = "day"
	Week  Period = "week"
	Month Period = "month"
)

// Bounds returns the start of the period that contains a time, and the start of the next.
func (p Period) Bounds(now time.Time) (start, end time.Time) {
	start = now.UTC().Truncate(24 * time.Hour)
	switch p {
	case Day:
		return start, start.AddDate(0, 0, 1)
	case Week:
		start = start.AddDate(0, 0, -(int(start.Weekday())+6)%7)
		return start, start.AddDate(0, 0, 7)
	}
	start = start.AddDate(0, 0, 1-start.Day())
	return start, start.AddDate(0, 1, 0)
}

// Amount is GPU time, and its cost at the pools' prices.
type Amount struct{ GPUHours, Cost float64 }

// Plus returns the sum of two amounts.
func (a Amount) Plus(b Amount) Amount { return Amount{a.GPUHours + b.GPUHours, a.Cost + b.Cost} }

// Budget limits the use in each period. A zero field of Limit sets no limit.
type Budget struct {
	Period Period
	Limit  Amount
	// KeepRunning lets running gangs continue once the budget is used up.
	KeepRunning bool
}

// IsSet reports whether the budget limits anything.
func (b Budget) IsSet() bool { return b.Limit != Amount{} }

// HasBudgets reports whether any tenant or organization has a budget.
func (r Rules) HasBudgets() bool {
	for _, t := range r.Tenants {
		if t.Budget.IsSet() {
			return true
		}
	}
	for _, b := range r.Organizations {
		if b.IsSet() {
			return true
		}
	}
	return r.Defaults.Budget.IsSet()
}

// Exhausted returns a message if the budget is used up, or "". block and name identify the budget's configuration block.
func (b Budget) Exhausted(used Amount, now time.Time, block, name string) string {
	var limit string
	switch {
	case b.Limit.GPUHours > 0 && used.GPUHours >= b.Limit.GPUHours:
		limit = fmt.Sprintf("%g GPU-hours", b.Limit.GPUHours)
	case b.Limit.Cost > 0 && used.Cost >= b.Limit.Cost:
		limit = fmt.Sprintf("%g in cost", b.Limit.Cost)
	default:
		return ""
	}
	_, end := b.Period.Bounds(now)
	return fmt.Sprintf("%s %q has used its budget of %s per %s, which renews on %s (UTC); %s",
		block, name, limit, b.Period, end.Format(time.DateOnly), Remedy("budget", block, name))
}
