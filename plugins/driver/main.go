// Gangd-driver is the Nomad task driver "gang". Depending on its first argument, the same binary also acts as a
// lane's keeper, which the driver starts, as mpirun's remote shell, as the video decoder, as the container setup
// process, and as the command that drains a host at shutdown.
package main

import (
	"os"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/video/validation"
	"github.com/gangd/gangd/plugins/driver/container"
	"github.com/gangd/gangd/plugins/driver/keeper"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/rsh"
	"github.com/gangd/gangd/plugins/driver/task"
)

// version is set by the linker. Nomad refuses a plugin whose version is not
// semantic.
var version = "0.0.0-dev"

func main() {
	if len(os.Args) == 3 && os.Args[1] == keeper.Argument {
		process.SetName("gangd-keeper")
		os.Exit(keeper.Main(os.Args[2]))
	}
	if len(os.Args) == 4 && os.Args[1] == container.Argument {
		os.Exit(container.Main())
	}
	if len(os.Args) > 1 && os.Args[1] == rsh.Argument {
		process.SetName("gangd-rsh")
		os.Exit(rsh.Main(os.Args[2:]))
	}
	if len(os.Args) > 1 && os.Args[1] == validation.Argument {
		process.SetName("gangd-decoder")
		os.Exit(validation.Main(os.Args[2:]))
	}
	if len(os.Args) > 1 && os.Args[1] == task.ShutdownArgument {
		os.Exit(task.ShutdownMain(os.Args[2:]))
	}
	log := plugin.NewLogger()
	plugin.ServeDriver(task.New(version, log), log)
}
