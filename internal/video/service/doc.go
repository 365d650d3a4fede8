// Package service runs the state machine of package video on the leader, and does its I/O. For each step, it commits
// the records to Consul, performs the actions, and feeds their results back as inputs. Start with service.go, which
// has the loop, and tasks.go, which performs the actions.
//
// A video's gang goes to the coordinator like any other. Slow calls run in a worker pool, so a stalled classifier,
// blob store or webhook receiver delays only the videos that need it.
//
// The service also delivers the webhook events of other gangs, and therefore runs on a cluster without videos too.
package service
