// Package commandtest holds the fixtures that the tests of several CLI packages share: a fixed clock, golden files and
// a fake screen.
package commandtest
