// Package shape derives where a gang can run: its sizes, its required topology and its model's load times.
// It refuses gangs that could never run, and describes what the cluster lacks for the others.
package shape
