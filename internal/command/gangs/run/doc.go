// Package run implements "gangd run", which runs a program on GPUs as if it were local, and "gangd rerun". Package
// runfile turns the options of the former into a request.
package run
