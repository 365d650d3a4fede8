// Package explain finds and describes why gangs are pending. It never influences a decision.
package explain
