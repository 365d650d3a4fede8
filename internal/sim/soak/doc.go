// Package soak seeds randomized tests, and runs property tests for a number of events or, with -soak, for a duration.
package soak
