package coordinator

import (
	"cmp"

	"github.com/gangd/gangd/internal/gang"
)

// QuarantineRequest is an operator's request to exclude a GPU from scheduling.
type QuarantineRequest struct {
	UUID, Why string
	Reply     int
}

func (QuarantineRequest) input() {}

// startQuarantine lets a gang that has the GPU continue: nothing shows that its results are wrong.
func (c *Core) startQuarantine(in QuarantineRequest) {
	if node, _, _ := c.nodes.Locate(in.UUID); node == "" {
		c.act(Answer{Reply: in.Reply, Err: gang.RefuseField("gpu", "no node has a GPU with UUID %q", in.UUID)})
		return
	}
	cause := gang.Quarantine{Why: clip(cmp.Or(in.Why, "requested by an operator")), Manual: true}
	if c.quarantine.Add(in.UUID, cause, c.now) {
		c.note("GPU quarantined by operator", "gpu", in.UUID, "why", cause.Why)
		c.nodes.Refresh([]string{in.UUID})
	}
	c.act(Answer{Reply: in.Reply})
}
