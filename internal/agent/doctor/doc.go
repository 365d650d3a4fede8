// Package doctor diagnoses misconfiguration and inconsistencies between Consul, Nomad, the nodes and the blob store,
// and suggests remedies. It does no I/O. Package agent gathers the facts and makes the repairs.
package doctor

import (
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Facts holds everything that the checks observed. For a service that could not be checked, only the error is set.
type Facts struct {
	// Version is gangd's version.
	Version string
	// Now is the time of the checkup. Agent is the agent name in the configuration that the checkup uses.
	Now   time.Time
	Agent string
	// Credentials are the credentials in that configuration and, on the leader, those of users and nodes.
	Credentials []auth.Credential
	// Autoscaled is true if the cluster has an autoscaled pool. Having no nodes is then not a problem.
	Autoscaled bool
	// TopologyKeys are the node metadata keys that give a node's position in the topology.
	TopologyKeys []string
	Consul       Consul
	Nomad        Nomad
	Blob         Blob
	// IsLeader is true if the agent that runs the checks is the leader. Only then are Lanes, KnownLanes, Nodes and
	// Ownership set.
	IsLeader bool
	// Lanes are the lanes that existed, in the same state, before and after Nomad's jobs were listed. KnownLanes is
	// the set of all lanes that existed afterwards.
	Lanes      []gang.Lane
	KnownLanes map[gang.LaneID]bool
	Nodes      []client.NodeStatus
	Ownership  Ownership
	// Conditions are the ongoing problems that the leader reports.
	Conditions []ganginfo.Condition
}

// Consul holds the facts about Consul.
type Consul struct {
	Err error
	// ElectionErr is the reason why no agent could be elected with gangd's token, or nil.
	ElectionErr error
	// Leader is the agent that holds the lock, or empty. LeaderIdle means that the holder of the lock is not acting
	// as the leader.
	Leader     string
	LeaderIdle bool
	Agents     []Agent
	// Configs holds the configuration status of each live agent, keyed by the agent's name.
	Configs map[string]ConfigStatus
	// StaleNodes lists the agents' hosts whose name Consul's catalog reserves for an older node.
	StaleNodes []string
	// Damaged lists the corrupt records that the next leader will set aside.
	Damaged []Damage
	// Gangs is the set of gangs that have a record, even a corrupt one.
	Gangs map[gang.ID]bool
}

// Damage describes a corrupt record and its remedy.
type Damage struct{ Key, Problem, Remedy string }

// Nomad holds the facts about Nomad.
type Nomad struct {
	Err error
	// Warnings describe problems in Nomad's scheduler configuration, and how to fix them.
	Warnings []string
	Nodes    []Node
	// Jobs maps each lane to the ID of its pinned parent job.
	Jobs map[gang.LaneID]string
	// Templates holds the error of each unusable template for which gangs are waiting. Models holds the error of each
	// video model whose template is unusable.
	Templates, Models map[string]error
}

// Node is a Nomad node in gangd's pool.
type Node struct {
	Name  string
	Ready bool
	// DriverProblem is the reason why the task driver cannot run lanes on the node, or empty.
	DriverProblem string
	GPUs          int
	Meta          map[string]string
	// Attributes are the node attributes from Nomad's fingerprint.
	Attributes map[string]string
	// DuplicateGroups are device groups of other plugins that offer the same GPUs.
	DuplicateGroups []string
}

// Blob holds the facts about the blob store.
type Blob struct {
	URL string
	Err error
	// Missing maps a gang to the key of its recent result, if that result is missing from the store.
	Missing map[gang.ID]string
}
