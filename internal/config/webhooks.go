package config

import "github.com/hashicorp/hcl/v2"

// Webhooks says where events may be sent beside public addresses with TLS.
type Webhooks struct{ PrivateAddresses, PlainHTTP bool }

// AllowedWebhooks combines the webhooks block with the one in the videos block.
func (a *Agent) AllowedWebhooks() Webhooks {
	allowed := a.Webhooks
	if a.Videos != nil {
		allowed.PrivateAddresses = allowed.PrivateAddresses || a.Videos.Webhooks.PrivateAddresses
		allowed.PlainHTTP = allowed.PlainHTTP || a.Videos.Webhooks.PlainHTTP
	}
	return allowed
}

func (r *agentReader) webhooks(into *Webhooks) func(*hcl.Block) {
	return r.only(
		attribute{name: "private_addresses", set: boolean(&into.PrivateAddresses), def: "false",
			doc: "Allows receivers at private and loopback addresses."},
		attribute{name: "plain_http", set: boolean(&into.PlainHTTP), def: "false", doc: "Allows receivers without TLS."},
	)
}
