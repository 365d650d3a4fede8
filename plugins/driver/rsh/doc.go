// Package rsh is the remote shell through which mpirun on member 0 starts processes in the lanes of a gang's other members.
//
// The program (Main) sends a command to its own keeper's Hub over a Unix socket. Each other member's keeper has
// connected to that Hub (Join), and runs the command. Both hops speak the SSH protocol. Between keepers, both sides
// authenticate with keys that derive from the attempt's Ticket, which no rank ever sees. The control plane only
// delivers that ticket.
package rsh
