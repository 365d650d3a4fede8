// Package targets tests the scheduler against its performance targets, on synthetic workloads
// that are simulated as by gangd trace with default settings. It contains only tests.
package targets
