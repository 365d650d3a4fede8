// Package display formats tables, durations and sizes, and makes untrusted text safe to print. It does no I/O.
package display
