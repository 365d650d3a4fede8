// Package doctor diagnoses misconfiguration and inconsistencies between Consul, Nomad,
// the nodes and the blob store, and suggests remedies. It does no I/O. Who gathers the
// facts, and mends, is the agent.
package doctor

import (
	"time"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Finding is one thing that is wrong.
type Finding struct {
	// Where is consul, nomad, blob, gangd, or the name of a node.
	Where   string `json:"where"`
	Problem string `json:"problem"`
	// Do says what to do. Mended says what was done already.
	Do     string `json:"do"`
	Mended string `json:"mended,omitempty"`
	// Job belongs to a lane that does not exist, and can be removed without harm. Lane is one
	// whose job is gone, which the leader has not heard of.
	Job  string      `json:"job,omitempty"`
	Lane gang.LaneID `json:"lane,omitempty"`
}

// Report is the answer to all questions.
type Report struct {
	// By is the agent that looked; empty where a command did.
	By       string    `json:"by,omitempty"`
	Findings []Finding `json:"findings"`
	// Warnings are risks that the operator may have accepted. They do not affect the exit code.
	Warnings []Finding `json:"warnings,omitempty"`
}

// Facts are what was found. A part that could not be looked at has its error, and
// nothing else.
type Facts struct {
	// Version is gangd's own.
	Version string
	// Now is the time of the checkup. Agent is the name in the configuration that it uses.
	Now   time.Time
	Agent string
	// Credentials are those of that configuration and, on the leader, of users and nodes.
	Credentials []auth.Credential
	// Autoscaled clusters may have no nodes.
	Autoscaled bool
	// Keys are those of the metadata in which a node says where it stands.
	Keys   []string
	Consul Consul
	Nomad  Nomad
	Blob   Blob
	// Leads says whether the agent that looks leads, and knows what follows.
	Leads bool
	// Lanes were there before and after Nomad's jobs were listed; Known are all that
	// there were after that.
	Lanes     []gang.Lane
	Known     map[gang.LaneID]bool
	Nodes     []cluster.NodeStatus
	Ownership Ownership
	// Conditions are the ongoing problems that the leader reports.
	Conditions []gang.Condition
}

// Consul is what was seen of it.
type Consul struct {
	Err error
	// Leading says why nobody could lead with gangd's token.
	Leading error
	// Leader is the agent that holds the lock; empty for none. Idle: it does not lead.
	Leader string
	Idle   bool
	Agents []Agent
	// Configs are those of the live agents, by name.
	Configs map[string]ConfigStatus
	// Damaged are records that the next leader will set aside: by key, with what to do.
	Damaged []Damage
	// Gangs have a record, be it damaged.
	Gangs map[gang.ID]bool
}

// Damage is a record that makes no sense.
type Damage struct{ Key, Problem, Do string }

// Nomad is what was seen of it.
type Nomad struct {
	Err error
	// Warnings are sentences about its scheduler that say what to change.
	Warnings []string
	Nodes    []Node
	// Jobs are the pinned parents, by lane.
	Jobs map[gang.LaneID]string
	// Templates are those of gangs that wait, and Models those that users may ask for, with why
	// their templates will not do.
	Templates, Models map[string]error
}

// Node is one of Nomad's that gangd is to use.
type Node struct {
	Name  string
	Ready bool
	// Driver says why the task driver runs no lanes there; empty where it does.
	Driver string
	GPUs   int
	Meta   map[string]string
	// Attributes are those of Nomad's fingerprint.
	Attributes map[string]string
	// DuplicateGroups are device groups of other plugins that offer the same GPUs.
	DuplicateGroups []string
}

// Blob is what was seen of the store.
type Blob struct {
	URL string
	Err error
	// Missing are the newest results that are not there, by gang.
	Missing map[gang.ID]string
}
