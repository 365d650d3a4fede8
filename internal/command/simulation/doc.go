// Package simulation implements the commands that run the scheduler in simulated time: sim, trace and whatif.
package simulation
