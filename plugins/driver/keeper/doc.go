// Package keeper is the process that owns a lane on its node: it asks gangd to
// be admitted, starts the runner's ranks and nothing before that, hands them
// their runs, tells gangd how they fare, and ends with every process of the
// lane. It lives on when the driver plugin and Nomad's agent do not.
//
// Package machine makes its decisions, and keeper.go performs them. The hooks listed in launch.go prepare
// the lane and each run, ranks owns the processes and sockets, and package checkpoints transfers saves.
// Secrets are masked where text enters the keeper: in tap for the ranks' output, and in maskEvent for the rest.
package keeper
