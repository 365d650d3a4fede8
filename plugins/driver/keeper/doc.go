// Package keeper implements the process that owns a lane on its node. A keeper requests admission from gangd, and
// starts nothing until it is admitted. It then starts the runner's ranks, sends them their runs, and reports their
// progress to gangd. When it exits, it ends every process of the lane. It survives restarts of the driver plugin and
// the Nomad agent.
//
// A run is the part of one attempt of a gang that runs in this lane. A resident runner speaks the runner protocol,
// and its ranks stay alive between runs. An ordinary program (protocol "none") is started anew for each run. A
// variable named local is a rank's index within the lane, as in LOCAL_RANK.
//
// The state machine in package machine makes the keeper's decisions, and keeper.go performs them. The hooks listed in
// launch.go prepare the lane and each run. The type ranks owns the processes and sockets, and package checkpoints
// transfers checkpoints. Secrets are masked where text enters the keeper: in tap for the ranks' output, and in
// maskEvent for all other text.
package keeper
