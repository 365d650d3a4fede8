// Command gangd-dev-target is a Nomad Autoscaler target plugin for the development cluster.
// It simulates a cloud whose machines are local Nomad clients.
package main

import (
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/nomad-autoscaler/plugins"
)

func main() {
	plugins.Serve(func(log hclog.Logger) any { return &targetPlugin{log: log} })
}
