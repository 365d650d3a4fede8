// Package spot detects that the node is about to be terminated. It polls the metadata service of the node's cloud, or
// a file, for a termination notice.
package spot
