// Package cmdline is the framework that commands implement. It parses options, prints help and usage errors, completes
// command lines, and turns errors into exit codes.
package cmdline
