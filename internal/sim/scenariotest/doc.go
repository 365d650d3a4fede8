// Package scenariotest builds scenarios for tests, simulates them, and checks what the records show. Every run also
// passes the simulator's invariant checker. Tests use it through a dot import.
package scenariotest
