// Gangd-device is a Nomad device plugin for NVIDIA GPUs. It offers each GPU under its own name, so that gangd can
// request exactly the GPUs that it chose. It marks a GPU unhealthy when the GPU reports errors, and healthy again
// when it recovers, and reports both changes to gangd immediately.
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/gangd/gangd/internal/node/gpulist"
	"github.com/gangd/gangd/internal/nomad/plugin"
)

// version is set by the linker. Nomad refuses a plugin whose version is not
// semantic.
var version = "0.0.0-dev"

func main() {
	if len(os.Args) == 2 && os.Args[1] == gpulist.Argument {
		if err := listGPUs(context.Background(), os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	logger := plugin.NewLogger()
	plugin.ServeDevice(newPlugin(context.Background(), logger, newLinkReporter), logger)
}
