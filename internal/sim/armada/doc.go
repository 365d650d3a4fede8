// Package armada exports a scenario for Armada's simulator, so that gangd's results can be compared with another
// scheduler's. The schema is simulator.proto in internal/scheduler/simulator of github.com/armadaproject/armada.
package armada
