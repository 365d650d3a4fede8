package plugin

import (
	"context"
	"time"

	"github.com/gangd/gangd/internal/nomad/plugin/schema"
)

// DriverPlugin runs tasks for Nomad, with the host's file system and network. For a task
// that it does not know it returns [ErrTaskNotFound].
type DriverPlugin interface {
	Plugin

	// TaskConfigSchema tells what a task's config block may contain.
	TaskConfigSchema() *schema.Spec

	// Fingerprint calls report with the driver's health, at once and after
	// each change, until ctx ends; early returns are treated as those of
	// [DevicePlugin].
	Fingerprint(ctx context.Context, report func(Fingerprint)) error

	// StartTask starts a task and returns when it runs. An error fails the
	// task, and nothing may be left behind.
	StartTask(ctx context.Context, task TaskConfig) (Started, error)

	// RecoverTask takes a running task over that an earlier process of the
	// driver started. After an error Nomad destroys the task and starts it afresh.
	RecoverTask(ctx context.Context, handle TaskHandle) error

	// WaitTask returns when the task has ended, at once for one that has, as
	// often as it is called until the task is destroyed.
	WaitTask(ctx context.Context, id string) (ExitResult, error)

	// StopTask sends the signal (by name; empty is the driver's choice), waits
	// at most timeout, then ends the task by force.
	StopTask(ctx context.Context, id string, timeout time.Duration, signal string) error

	// DestroyTask frees what an ended task held and forgets it; a running task
	// only with force, which ends it first.
	DestroyTask(ctx context.Context, id string, force bool) error

	InspectTask(ctx context.Context, id string) (TaskStatus, error)

	// TaskStats calls report every interval until ctx or the task ends.
	TaskStats(ctx context.Context, id string, interval time.Duration, report func(TaskUsage)) error

	// TaskEvents calls report with events of all tasks until ctx ends.
	TaskEvents(ctx context.Context, report func(TaskEvent)) error

	SignalTask(ctx context.Context, id, signal string) error

	// ExecTask runs a command beside a task, for at most timeout; zero is no limit.
	ExecTask(ctx context.Context, id string, command []string, timeout time.Duration) (ExecResult, error)
}

// Health is a driver's health.
type Health int

// The healths of a driver.
const (
	HealthUndetected Health = iota // what it needs is not on this node
	HealthUnhealthy                // it is there, but does not work
	HealthHealthy
)

// Fingerprint is a driver's health and the attributes that it gives its node.
type Fingerprint struct {
	Health      Health
	Description string
	Attributes  map[string]Attribute
}

// ExecResult is the output and the end of a command.
type ExecResult struct {
	Stdout, Stderr []byte
	Exit           ExitResult
}
