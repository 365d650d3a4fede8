// Package architecture holds the tests that enforce the module's import rules.
// Every package must be assigned to a layer in layers_test.go.
package architecture
