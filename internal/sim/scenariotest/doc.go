// Package scenariotest builds scenarios for tests, simulates them, and checks what the records show.
// Every run also passes the simulator's invariant checker. Tests import it with a dot.
package scenariotest
