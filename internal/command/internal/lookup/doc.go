// Package lookup finds the gangs, arrays, videos and nodes that a command's arguments or filters select. "gangd help
// ids" describes the rules.
package lookup
