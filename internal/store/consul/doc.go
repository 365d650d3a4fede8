// Package consul stores gangd's durable state in Consul, and elects the leader.
//
// Everything lies below one prefix of the key-value store. An agent leads
// while its session holds the key `leader`; candidates release it when its
// heartbeats stop for 2.5 s. Every record goes through a Term, in a
// transaction that first checks the session and the cluster's epoch: what a
// deposed leader writes is refused.
//
//	leader          the lock; its value is the Identity of the last holder
//	heartbeat       {session, n}, rewritten while the leader's process runs; candidates
//	                release the lock when it stops changing
//	epoch           raised by a leader whom nodes outrank, since Consul was set back;
//	                a term is of one epoch
//	seal            a secret with which leaders prove to later ones that their terms were
//	store-id        the ID of a file:// blob store, created by the first agent
//	log/head        {n, fence} of the newest transaction
//	log/<n mod 4096> {n, fence, keys}: what transaction n changed
package consul
