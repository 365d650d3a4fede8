// Command gangd-autoscaler is an APM plugin for the Nomad Autoscaler. It serves the node
// count that gangd wants in each capacity pool, and runs the proxy of package guard.
package main

import (
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/nomad-autoscaler/plugins"
)

// version is set by the linker.
var version = "dev"

func main() {
	plugins.Serve(func(log hclog.Logger) any {
		hclog.SetDefault(log) // package guard logs to the default logger
		return new(apmPlugin)
	})
}
