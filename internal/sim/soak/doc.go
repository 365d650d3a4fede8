// Package soak runs property tests for a number of events, or with -soak for a duration.
// It says how many there were, and from which seed.
package soak
