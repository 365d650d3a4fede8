// Package taskconfig defines and validates the config block of a template's task, which describes how to run one
// member of a gang. The agent applies these rules when a gang is submitted, and the driver plugin applies them again
// when it starts a lane. The package does no I/O, so only the node can check whether a command exists.
package taskconfig
