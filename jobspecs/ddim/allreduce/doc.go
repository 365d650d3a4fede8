// Package allreduce connects the ranks of one attempt over TCP, and sums their vectors in an order that does not
// depend on the number of ranks.
//
// Rank 0 listens, and the other ranks dial it. This star topology is enough, because the vectors are small and one
// rank must control the order of the sum. A connection starts with a handshake that names the gang, attempt, rank,
// world size and model, so that an unrelated client or a rank of a stale attempt never takes part. In each operation,
// every rank sends a block of bytes, and rank 0 responds. Every wait has a deadline. When a rank is lost, rank 0
// sends the others the reason and closes all connections, so that no rank waits for a partial gang.
package allreduce
