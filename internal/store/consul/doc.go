// Package consul stores gangd's durable state in Consul, and elects the leader.
//
// All keys are below one prefix of the key-value store. An agent is the leader while its session holds the key
// `leader`. Candidates release that lock when the leader's heartbeats stop for 2.5 s. Every record is written through
// a Term, in a transaction that first checks the session and the cluster's epoch, so a deposed leader's writes are
// refused.
//
//	leader           the lock; its value is the Identity of the last holder
//	heartbeat        {session, n}, rewritten while the leader's process runs; candidates
//	                 release the lock when it stops changing
//	epoch            raised by a leader that finds nodes with a newer fence than its own,
//	                 because Consul was rolled back; a term never spans two epochs
//	seal             a secret with which later leaders verify that an earlier term was genuine
//	store-id         the ID of a file:// blob store, created by the first agent
//	log/head         {n, fence} of the newest transaction
//	log/<n mod 4096> {n, fence, keys}: the keys that transaction n changed
package consul
