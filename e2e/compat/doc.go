// Package compat checks gangd's two compatibility promises:
//
//   - The current version reads everything that any release stored, without losing a value.
//   - The interface of the previous release still works, except for the removals that removals.go lists.
//
// A release's binaries wrote testdata/COMMIT, driven by the program in the directory record. Never edit a fixture to
// make a test pass. Every release keeps the fixtures of its stored data, and only the previous release has those of
// its interface.
//
// The checks that need a cluster are TestCoreStoredData and TestRelease in e2e. If you rename a configuration field
// in Go, adapt describe_test.go and keep its keys.
package compat

// PreviousRelease is the commit of the release that the current version upgrades from. It names a directory in testdata.
// .tools/release-binaries builds the same commit.
const PreviousRelease = "d8458550"
