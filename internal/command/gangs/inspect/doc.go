// Package inspect implements the commands that report the state of gangs: status, explain and wait.
package inspect
