// Package machine is the deterministic state machine of a keeper. Machine.Apply takes the time and
// an event, and returns actions, which package keeper performs.
package machine
