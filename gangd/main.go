// Command gangd is the scheduler's agent and its command line.
package main

import (
	"os"

	"github.com/gangd/gangd/internal/command"
)

// Set by the linker: -X main.version=... -X main.commit=...
var (
	version = "dev"
	commit  = ""
)

func main() {
	os.Exit(command.Main(version, commit, os.Args[1:]))
}
