// Package terminal gives a command its standard streams, clock and environment, so that tests can replace them.
package terminal
