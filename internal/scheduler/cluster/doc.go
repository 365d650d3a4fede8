// Package cluster models the nodes, their GPUs and the network topology, and indexes the free GPUs for placement.
// Each node has a bitmap of GPUs. Each domain counts, for each GPU model, how many nodes have at least k free GPUs.
//
// A trial is a tentative change: call Mark, allocate or release GPUs, and then call Rollback or Commit. Changes go
// through an undo journal, so a trial's cost is proportional to the nodes that it touches. The package does no I/O,
// and its results do not depend on map order.
//
// A domain is a part of the topology, and a leaf is a domain of the narrowest level. A pool is the warm lanes with
// one model and width (number of GPUs). A node is tight if it may run out of CPU or memory before it runs out of
// GPUs.
package cluster
