package plugin

import (
	"context"
	"time"

	"github.com/gangd/gangd/internal/nomad/plugin/schema"
)

// DriverPlugin runs tasks for Nomad, on the host's file system and network. Its methods return [ErrTaskNotFound] for
// an unknown task.
type DriverPlugin interface {
	Plugin

	// TaskConfigSchema returns the schema of a task's config block.
	TaskConfigSchema() *schema.Spec

	// Fingerprint calls report with the driver's health, immediately and after each change, until ctx ends. An early
	// return is handled as for [DevicePlugin].
	Fingerprint(ctx context.Context, report func(Fingerprint)) error

	// StartTask starts a task and returns once it is running. An error fails the task, and StartTask must then leave
	// nothing behind.
	StartTask(ctx context.Context, task TaskConfig) (Started, error)

	// RecoverTask reattaches to a running task that an earlier driver process started. After an error, Nomad destroys
	// the task and starts it again.
	RecoverTask(ctx context.Context, handle TaskHandle) error

	// WaitTask blocks until the task has exited. It may be called repeatedly until the task is destroyed.
	WaitTask(ctx context.Context, id string) (ExitResult, error)

	// StopTask sends the named signal, or the driver's default if signal is empty. It waits for at most timeout, and
	// then kills the task.
	StopTask(ctx context.Context, id string, timeout time.Duration, signal string) error

	// DestroyTask releases the resources of an exited task and drops its state. A running task is destroyed only if
	// force is true, which kills it first.
	DestroyTask(ctx context.Context, id string, force bool) error

	InspectTask(ctx context.Context, id string) (TaskStatus, error)

	// TaskStats calls report every interval until ctx or the task ends.
	TaskStats(ctx context.Context, id string, interval time.Duration, report func(TaskUsage)) error

	// TaskEvents calls report with events of all tasks until ctx ends.
	TaskEvents(ctx context.Context, report func(TaskEvent)) error

	SignalTask(ctx context.Context, id, signal string) error

	// ExecTask runs a command in a task's environment for at most timeout. Zero means no limit.
	ExecTask(ctx context.Context, id string, command []string, timeout time.Duration) (ExecResult, error)
}

// Health is a driver's health.
type Health int

// The health states of a driver.
const (
	HealthUndetected Health = iota // the node lacks the driver's prerequisites
	HealthUnhealthy                // the driver is detected, but does not work
	HealthHealthy
)

// Fingerprint holds a driver's health and the attributes that it adds to its node.
type Fingerprint struct {
	Health      Health
	Description string
	Attributes  map[string]Attribute
}

// ExecResult holds the output and exit status of a command.
type ExecResult struct {
	Stdout, Stderr []byte
	Exit           ExitResult
}
