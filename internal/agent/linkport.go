package agent

import (
	"time"

	"github.com/gangd/gangd/internal/agent/linkadapter"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
)

// nodesPort adapts the link server to leader.Nodes, through which the coordinator sends its orders.
type nodesPort struct {
	agent  *agent
	server *link.Server
}

// Lead implements leader.Nodes.
func (p nodesPort) Lead(leading bool, term gang.Sealed) { p.agent.setLeading(leading, term) }

// Heard implements leader.Nodes.
func (p nodesPort) Heard(uuid string) (time.Duration, bool) {
	at, known := p.server.LastContact(uuid)
	return time.Since(at), known
}

// Order implements leader.Nodes.
func (p nodesPort) Order(a msg.Action) bool {
	if d, ok := a.(msg.OrderDownloads); ok {
		d.Order.BlobURL = p.agent.storeID.boundURL()
		return p.server.OrderDownloads(d.UUID, d.Order)
	}
	if c, ok := a.(msg.CheckNode); ok {
		return p.server.OrderCheck(c.UUID, linkadapter.Check(c, p.agent.cfg.Blob.URL, p.agent.storeID.get()))
	}
	to, order := linkadapter.Order(a, p.agent.storeID.boundURL())
	return order != nil && p.server.Send(to, order)
}
