package handle

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/retry"
)

const (
	// A handle's polling interval grows from minPoll to maxPoll while nothing happens.
	minPoll = 500 * time.Millisecond
	maxPoll = 5 * time.Second
	// queryTimeout is longer than the leader's own timeout for a query.
	queryTimeout = 45 * time.Second
	// stopTimeout is how long a stopping handle waits for the leader, which also notices a stopped job by itself.
	stopTimeout = 2 * time.Second
	// eventDelay gives Nomad time to record the last event. Nomad drops events once the task has exited.
	eventDelay = 100 * time.Millisecond
)

// Task is one handle.
type Task struct {
	set       *Set
	config    plugin.TaskConfig
	startedAt time.Time
	file      progressFile
	cancel    context.CancelFunc

	done    chan struct{} // closed once exit and endedAt are set
	exit    plugin.ExitResult
	endedAt time.Time
}

func (t *Task) run(ctx context.Context) {
	defer close(t.done)
	r := relay{Task: t, progress: t.file.read(), stdout: newOutput(t.config.StdoutPath), stderr: newOutput(t.config.StderrPath)}
	defer r.stdout.close()
	defer r.stderr.close()
	t.exit = r.follow(ctx)
	t.endedAt = time.Now()
}

func (t *Task) query(ctx context.Context, timeout time.Duration, query *linkpb.HandleQuery) (*linkpb.HandleStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	query.Allocation = t.config.AllocID
	return t.set.link.Query(ctx, query)
}

func (t *Task) emitEvent(message string) {
	t.set.emit(plugin.TaskEvent{TaskID: t.config.ID, AllocID: t.config.AllocID, TaskName: t.config.Name, At: time.Now(), Message: message})
}

// Wait waits for the handle to end, and returns its exit result.
func (t *Task) Wait(ctx context.Context) (plugin.ExitResult, error) {
	select {
	case <-t.done:
		return t.exit, nil
	case <-ctx.Done():
		return plugin.ExitResult{}, ctx.Err()
	}
}

// Stop ends the handle. The leader decides from the job whether that ends the gang.
func (t *Task) Stop(ctx context.Context) {
	if t.Status().State == plugin.TaskRunning {
		if status, _ := t.query(ctx, stopTimeout, &linkpb.HandleQuery{Stopping: true}); status.GetMessage() != "" {
			t.emitEvent(status.Message)
			_ = retry.Sleep(ctx, eventDelay)
		}
	}
	t.cancel()
	<-t.done
}

// Status describes the handle to Nomad.
func (t *Task) Status() plugin.TaskStatus {
	status := plugin.TaskStatus{ID: t.config.ID, Name: t.config.Name, State: plugin.TaskRunning, StartedAt: t.startedAt}
	select {
	case <-t.done:
		status.State = plugin.TaskExited
		status.CompletedAt = t.endedAt
		status.Exit = t.exit
	default:
	}
	return status
}

// relay is the state of a handle's goroutine.
type relay struct {
	*Task
	progress
	stdout, stderr *output
}

func (r *relay) follow(ctx context.Context) plugin.ExitResult {
	for lastActivity, pause := time.Now(), time.Duration(0); retry.Sleep(ctx, pause) == nil; {
		status, err := r.query(ctx, queryTimeout, &linkpb.HandleQuery{Gang: r.Gang, Cursor: r.Cursor, LogsStalled: r.stdout.stalled || r.stderr.stalled})
		if errors.Is(err, context.DeadlineExceeded) {
			status = &linkpb.HandleStatus{Topic: "unreachable", Message: "Waiting: gangd is unreachable from this node, or too old to run gangs from Nomad jobs"}
		} else if err != nil {
			status = new(linkpb.HandleStatus)
		}
		if r.apply(ctx, status) {
			lastActivity = time.Now()
		}
		switch {
		case status.Done && status.Succeeded:
			_ = retry.Sleep(ctx, eventDelay)
			return plugin.ExitResult{}
		case status.Done:
			return plugin.ExitResult{Code: 1, Message: status.Message}
		case status.More:
			pause = 0
		default:
			pause = max(min(time.Since(lastActivity)/10, maxPoll), minPoll, time.Duration(status.RetryMillis)*time.Millisecond)
		}
	}
	return plugin.ExitResult{Code: 128 + int(syscall.SIGTERM), Signal: int(syscall.SIGTERM)}
}

// apply passes a status on to Nomad, and reports whether it contained anything new.
func (r *relay) apply(ctx context.Context, status *linkpb.HandleStatus) bool {
	now := time.Now()
	before := r.progress
	r.stdout.write(ctx, status.Stdout)
	r.stderr.write(ctx, status.Stderr)
	if r.Event.isDue(status.Topic, status.Message, now) {
		r.Event = event{status.Topic, status.Message, now}
		r.emitEvent(status.Message)
		// The message also goes to the log, because Nomad keeps only ten events.
		r.stderr.write(ctx, fmt.Appendf(nil, "gangd  | %s %s\n", now.UTC().Format(time.RFC3339), status.Message))
	}
	if status.Gang != "" {
		r.Gang = status.Gang
		r.Cursor = status.Cursor
	}
	if status.Done && !status.Succeeded {
		r.Failure = status.Message
	}
	if r.progress != before || now.Sub(r.Saved) > progressRetention/4 {
		r.Saved = now
		if err := r.file.write(r.progress); err != nil {
			r.set.log.Debug("failed to save a handle's progress; a restart would repeat its output", "error", err)
		}
	}
	return r.Event != before.Event || len(status.Stdout)+len(status.Stderr) > 0
}
