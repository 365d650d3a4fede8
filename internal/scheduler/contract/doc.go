// Package contract defines what the scheduler exchanges with its callers: its configuration, the gangs that
// it is given, and its decisions. It also holds the limits that several stages share.
package contract
