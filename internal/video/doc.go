// Package video is the video service's state machine: planning (plan.go), states
// (state.go), next actions (desk.go), transitions (life.go), tenant limits and charges
// (tenant.go), webhook delivery and retries (outbox.go), the webhook events of other gangs
// (endings.go), and archiving (leave.go).
//
// It is values in, values out: a Desk takes inputs at a time that it is told, and returns what is
// to be made durable and then done. internal/video/service does it.
package video
