// Package auth defines roles and tokens, and verifies token secrets. It knows no clock,
// no randomness and no I/O; package tokens applies it to requests.
package auth
