// Package command is the gangd command line. It registers the commands, and holds the tests that run whole
// command lines.
//
// The commands are in subpackages, by audience:
//
//	gangs/run       run, rerun
//	gangs/submit    submit, plan, validate
//	gangs/inspect   status, explain, wait
//	gangs/control   cancel, pause, delete, hold, release, reorder, update
//	gangs/logs      logs
//	gangs/download  download, cat
//	gangs/remote    exec, forward
//	videos          video
//	cluster         nodes, pools, maintenance, quarantine
//	clustercheck    check
//	tenants         shares, usage, token, webhooks
//	models          model and its subcommands
//	moderate        moderate, fingerprint
//	server          agent, dev, doctor
//	simulation      sim, trace, whatif
//	version         version
//
// These packages never import each other, so a change to one command rebuilds only its own package and this one.
// Shared code is in the directory internal. Start there with cmdline, which defines a command, and terminal.
//
// To add a command:
//
//  1. Declare a struct whose fields are its options, and implement cmdline.Command or cmdline.APICommand.
//  2. Add it to allCommands in main.go, and to commandGroups in help.go.
//  3. Run go test ./internal/command -update, which rewrites the golden files and docs/reference/cli.md.
package command
