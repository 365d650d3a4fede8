// Package video decides what becomes of videos, where the rest of gangd decides on gangs: what a
// model makes of a request (plan.go), where a video stands (state.go), what is done next for it
// (desk.go), how it goes on with what is heard (life.go), what its tenant may have and pays
// (tenant.go), who is told (outbox.go), and how it leaves (leave.go).
//
// It is values in, values out: a Desk takes inputs at a time that it is told, and returns what is
// to be made durable and then done. internal/video/service does it.
package video
