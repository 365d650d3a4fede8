// Package control implements the commands that change existing gangs: cancel, pause, delete, hold, release, reorder
// and update.
package control
