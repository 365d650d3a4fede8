package config

import "github.com/hashicorp/hcl/v2"

// Webhooks relaxes the rule that webhook receivers must have public addresses and use TLS.
type Webhooks struct{ PrivateAddresses, PlainHTTP bool }

func (r *agentReader) webhooks(b *hcl.Block) {
	allowed := &r.agent.Webhooks
	r.read(b.Body, []attribute{
		{name: "private_addresses", set: boolean(&allowed.PrivateAddresses), def: "false",
			doc: "Allows receivers at private and loopback addresses."},
		{name: "plain_http", set: boolean(&allowed.PlainHTTP), def: "false", doc: "Allows receivers without TLS."},
	})
}
