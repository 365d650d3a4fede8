// Package fetch downloads the output and checkpoints of gangs to local files.
package fetch
