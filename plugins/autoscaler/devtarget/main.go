// Command gangd-dev-target is a Nomad Autoscaler target plugin for the development cluster.
// It simulates a cloud whose machines are local Nomad clients, which it selects and drains with the
// same code as the cloud targets. Start it with `TF_VAR_autoscaling=true make dev`.
//
// Files in .dev/dev/cluster/cloud/POOL inject faults, and an invalid value pauses the pool:
//
//	boot_delay  a duration, which also applies to machines that are booting
//	stock       the number of machines beyond which none is launched; remove it to end the stock-out
//	reclaim     a notice period, after which all of the pool's machines are terminated
//
// state.json there shows the machines, and logs/autoscaler.log in the cluster's directory the actions.
package main

import (
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/nomad-autoscaler/plugins"
)

func main() {
	plugins.Serve(func(log hclog.Logger) any { return &targetPlugin{log: log} })
}
