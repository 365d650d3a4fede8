// Package keeper implements the process that owns a lane on its node. A keeper requests admission from gangd, and
// starts nothing until it is admitted. It then starts the runner's ranks, sends them their runs, and reports their
// progress to gangd. When it exits, it ends every process of the lane. It survives restarts of the driver plugin and
// the Nomad agent.
//
// Package machine makes the keeper's decisions, and keeper.go performs them. The hooks listed in launch.go prepare
// the lane and each run, the type ranks owns the processes and sockets, and package checkpoints transfers saves.
// Secrets are masked where text enters the keeper: in tap for the ranks' output, and in maskEvent for the rest.
package keeper
