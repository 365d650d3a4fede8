// Package coordinator is the leader's deterministic state machine.
//
// Core.Step takes the time and a list of inputs, and returns Effects: batches to
// commit, then actions to perform. The package has no clock, I/O or concurrency;
// package leader supplies them. View reads the state between two steps.
package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
)

// Times and limits of the life of a gang.
const (
	// deposedWithin is how long a leader that has lost Consul may go on renewing leases.
	deposedWithin = 5 * time.Second
	// blockedAfter is how long Nomad may fail to place a lane before its node
	// is held unfit: the allocation that was there before may still be ending.
	blockedAfter = 5 * time.Second
	// nomadFrees bounds the wait, after a lane has closed, for Nomad to count its
	// GPUs as free.
	nomadFrees = 10 * time.Second
	// leaseMargin is added to the lease before a silent lane's run counts as stopped.
	leaseMargin = 3 * time.Second
	// closeWithin is how long a gang waits for a lane to close whose keeper is
	// heard: a process that hangs in a system call can outlive any kill. After
	// that the gang goes on, and the GPUs stay held.
	closeWithin = time.Minute
	// closeSoon is the same where a GPU of the lane has failed.
	closeSoon = 3 * time.Second
	// noRoomFor is how long a node is left alone on which Nomad found no room
	// for a lane.
	noRoomFor = time.Minute
	// nomadRests is how long a node, and a gang, are left alone after Nomad's servers
	// did not open a lane.
	nomadRests = failure.NomadPause
	// publishPause doubles from publishFirst to publishMost while a manifest
	// cannot be written; publishWithin ends that.
	publishFirst  = time.Second
	publishMost   = time.Minute
	publishWithin = 24 * time.Hour
	// lateNews is how long Nomad may go on telling of a lane that is forgotten.
	lateNews = time.Minute
	// warmUp bounds the wait for nodes to report after gangd took over. The nodes of
	// a leader that is stopped notice it about a second after the lock is lost.
	warmUp = 2500 * time.Millisecond
	// purgeAgain is the pause between failed calls to purge a lane's jobs.
	purgeAgain = 10 * time.Second
	maxWhy     = 500
)
