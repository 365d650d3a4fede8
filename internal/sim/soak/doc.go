// Package soak gives randomized tests their seed, and runs property tests for a number of
// events, or with -soak for a duration.
package soak
