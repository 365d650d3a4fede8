// Package runner implements the protocol between a keeper and a runner, the long-lived program that generates videos.
//
// The keeper listens on one Unix socket per rank, and passes its path in GANGD_RUNNER_SOCKET. The runner connects.
// Each side then writes one JSON object per line. A line is at most MaxLine bytes long, and has a "type":
//
//	keeper to runner    run, checkpoint, cancel, drain
//	runner to keeper    hello, ready, stage, step, checkpoint, result, error
//
// A runner lives as long as its lane. It sends hello, loads its weights, sends ready, and then executes one run after
// another. Every rank ends every run with exactly one result or error. Each order names its gang and attempt. An
// order for an attempt that is neither running nor queued is stale, and is ignored. Unknown fields are ignored, so
// that a newer peer can add fields. An unknown type is an error.
//
// A checkpoint order names a future step. Each rank responds with the local file that holds its shard or, if it is
// already past that step, with the number of steps it has completed. A rank that is ordered to hold waits at that
// step, with its state in memory.
//
// Keepers use Listen, Listener.Accept and Conn. Programs in Go implement Program and call Serve.
//
// Optional messages let a runner keep several models in host RAM: see EnvParking and ParkingProgram.
package runner
