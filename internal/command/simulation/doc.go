// Package simulation implements the commands that run the scheduler without a cluster: sim and trace.
package simulation
