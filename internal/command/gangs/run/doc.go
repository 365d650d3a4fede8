// Package run implements "gangd run", which runs a program on GPUs as if it were local. Package runfile turns its
// options into a request.
package run
