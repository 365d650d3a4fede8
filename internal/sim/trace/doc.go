// Package trace converts workload traces (CSV, sacct output, Standard Workload Format) to scenarios:
// it assigns tiers and shapes, draws failures from a seed, and supplies run time estimates.
package trace
