// Package socktable asks the Linux kernel about the TCP sockets of a network namespace: who listens, and who has connected.
package socktable
