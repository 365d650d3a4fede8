// Package trace converts CSV workload traces to scenarios: it assigns tiers and shapes,
// draws failures from a seed, and supplies run time estimates.
package trace
