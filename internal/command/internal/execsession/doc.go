// Package execsession connects the local terminal to a command that runs in a gang, for "gangd exec" and "gangd run
// -t".
package execsession
