// Package socktable queries the Linux kernel for the TCP sockets of a network namespace, to find listeners and the
// owners of connections.
package socktable
