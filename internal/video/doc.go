// Package video is the pure core of the video service: a state machine that takes each video from request to
// published file, enforces tenant limits, and keeps the webhook outbox. It has no clock, randomness or I/O.
//
// Read machine.go first. It has [StateMachine] and its one entry point, [StateMachine.Step].
//
// # States
//
// The transition table is in state.go. A successful video takes the top row:
//
//	queued -> moderating -> scheduled <-> running -> validating -> publishing -> succeeded
//	              |                                      |
//	              +--------------> rejected <------------+
//
//	queued ... publishing -> failed, cancelled
//	queued ... validating -> expired
//
// The last two lines apply to every state in that range of the top row. A running video returns to scheduled when its
// gang is requeued, as after a preemption. So does a running or validating video whose render on a rollout's candidate
// was faulty. Only deletion cancels a publishing video. The states succeeded, rejected, failed, cancelled and expired
// are terminal.
//
// # Division of work
//
// This package decides. Step takes [Input] values, and returns [Effects]: Consul transactions, and the actions to
// perform once they are committed. The subpackages do the rest, including all I/O:
//
//   - service runs the state machine on the leader. It commits the transactions, performs the actions, and feeds
//     their results back as inputs.
//   - canary decides whether a rollout's candidate is broken. It does no I/O.
//   - moderation checks prompts, images and frames against the policy.
//   - validation chooses the node or agent that decodes a rendered video, and runs the job there.
//   - media decodes and checks a video file, and creates its thumbnail and spritesheet.
//   - priority orders the videos that wait for validation.
//   - webhook signs and sends events.
//
// The HTTP API is in internal/api/videoapi.
//
// # Files
//
//   - messages.go: the inputs and actions
//   - lifecycle.go: how inputs move a video between states
//   - record.go: the stored form of a video
//   - model.go, plan.go: the catalog, and how a request becomes a gang and a price
//   - rollout.go, trial.go: a video's fallback from a rollout's candidate, and the record of all its videos
//   - tenant.go: limits, usage and charges
//   - outbox.go, endings.go: webhook deliveries, for videos and for other gangs
//   - archive.go: deletion, cleanup and archiving
//   - waitquery.go, backlog.go: queue positions and expected times
package video
