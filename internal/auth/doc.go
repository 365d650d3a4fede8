// Package auth defines roles and tokens, and verifies token secrets. It is pure: it uses no clock, randomness or I/O.
// Package tokens applies it to requests.
package auth
