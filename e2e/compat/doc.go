// Package compat checks that the released interface and stored formats still
// work. The release's binaries wrote testdata (see record.py); never edit it to
// make a test pass. The checks that need a cluster are in e2e's TestRelease.
package compat
