// Package reserve holds GPUs for blocked gangs, and lends them to other gangs meanwhile.
package reserve
