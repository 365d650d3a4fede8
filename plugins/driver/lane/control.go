package lane

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"
)

// Limits of the control protocol.
const (
	// MaxEvents is how many task events a keeper buffers while no driver plugin is connected.
	MaxEvents = 100
	// MaxExecOutput limits each output stream of a command, in bytes. The rest is discarded.
	MaxExecOutput = 1 << 20
	maxLineBytes  = 8 << 20
	dialTimeout   = time.Second
)

// Operations on a keeper. Each connection carries one request and its replies, as one JSON object per line. OpWait
// gets its reply when the lane has ended. OpEvents gets one reply for each event, until the keeper exits.
const (
	OpStatus = "status"
	OpWait   = "wait"
	OpStop   = "stop"
	OpSignal = "signal"
	OpEvents = "events"
	OpUsage  = "usage"
	OpExec   = "exec"
)

// Request is a request to a keeper's control socket.
type Request struct {
	Op      string        `json:"op"`
	Timeout time.Duration `json:"timeout_ns,omitempty"` // OpStop: the time until SIGKILL; OpExec: the command's timeout
	Signal  string        `json:"signal,omitempty"`     // OpStop and OpSignal: a name such as "SIGTERM"
	Reason  string        `json:"reason,omitempty"`     // OpStop: the reason, unless Nomad requested the stop
	Command []string      `json:"command,omitempty"`
}

// Reply is one line of a keeper's response. The request's operation determines which field is set.
type Reply struct {
	Error  string  `json:"error,omitempty"`
	Status *Status `json:"status,omitempty"`
	Exit   *Exit   `json:"exit,omitempty"`
	Event  *Event  `json:"event,omitempty"`
	Usage  []Usage `json:"usage,omitempty"`
	Exec   *Exec   `json:"exec,omitempty"`
}

// The values of Status.State in which a lane may hold a gang's work.
const (
	StateBusy    = "busy"
	StateClosing = "closing"
)

// Status describes what a lane is doing.
type Status struct {
	Keeper Keeper `json:"keeper"`
	Lane   string `json:"lane"`
	State  string `json:"state"`
	Gang   string `json:"gang,omitempty"`
	// Attempt is the attempt number of the gang, if the lane has one.
	Attempt uint32 `json:"attempt,omitempty"`
	PIDs    []int  `json:"pids"`
}

// Event is a task event, which `nomad alloc status` shows.
type Event struct {
	// Sequence numbers a lane's events from 1.
	Sequence int       `json:"sequence"`
	At       time.Time `json:"at"`
	Message  string    `json:"message"`
}

// Usage is the resource usage of one process.
type Usage struct {
	PID    int           `json:"pid"`
	User   time.Duration `json:"user_ns"`
	System time.Duration `json:"system_ns"`
	// RSSBytes is the process's resident memory.
	RSSBytes uint64 `json:"rss_bytes"`
}

// Exec holds the exit status and output of a command that ran alongside the ranks.
type Exec struct {
	Stdout []byte `json:"stdout"`
	Stderr []byte `json:"stderr"`
	Code   int    `json:"code"`
	Signal int    `json:"signal,omitempty"`
}

// ErrNoKeeper is wrapped if no keeper responds on a lane's control socket.
var ErrNoKeeper = errors.New("the keeper is not responding")

// Call sends a request to the keeper, and returns its single reply.
func (d Dir) Call(ctx context.Context, r Request) (Reply, error) {
	var reply Reply
	err := d.call(ctx, r, func(got Reply) bool { reply = got; return false })
	if err == nil && reply.Error != "" {
		err = fmt.Errorf("the keeper of %s: %s", d, reply.Error)
	}
	return reply, err
}

// Follow reads a lane's events until the keeper or ctx ends.
func (d Dir) Follow(ctx context.Context, each func(Event)) error {
	return d.call(ctx, Request{Op: OpEvents}, func(got Reply) bool {
		if got.Event != nil {
			each(*got.Event)
		}
		return true
	})
}

func (d Dir) call(ctx context.Context, r Request, each func(Reply) bool) error {
	dialer := net.Dialer{Timeout: dialTimeout}
	conn, err := dialer.DialContext(ctx, "unix", d.ControlSocket())
	if err != nil {
		return fmt.Errorf("lane %s: %s request: %w: %w", d, r.Op, ErrNoKeeper, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err := json.NewEncoder(conn).Encode(r); err != nil {
		return fmt.Errorf("lane %s: %s request: %w: %w", d, r.Op, ErrNoKeeper, err)
	}
	lines := bufio.NewScanner(conn)
	lines.Buffer(nil, maxLineBytes)
	for lines.Scan() {
		var reply Reply
		if err := json.Unmarshal(lines.Bytes(), &reply); err != nil {
			return fmt.Errorf("lane %s: %s request: read the response: %w", d, r.Op, err)
		}
		if !each(reply) {
			return nil
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("lane %s: %s request: %w: connection closed", d, r.Op, ErrNoKeeper)
}
