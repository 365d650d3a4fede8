// Package report computes the statistics of a simulation, overall and by tier and size,
// for comparing policies.
package report
