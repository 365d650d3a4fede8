package runner

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"time"
)

const (
	// EnvSocket names the environment variable with the path of the keeper's socket.
	EnvSocket = "GANGD_RUNNER_SOCKET"

	envLocalRank = "LOCAL_RANK"

	dialTimeout = 5 * time.Second

	// inboxLength is how many of the keeper's messages may wait while the program loads.
	inboxLength = 16

	// recentAttempts is the number of accepted orders that are remembered, to detect stale orders.
	recentAttempts = 64

	// stopTimeout limits how long Serve waits for a cancelled Run before it returns.
	stopTimeout = 5 * time.Second
)

// ErrNoSocket is returned by Serve outside a lane.
var ErrNoSocket = errors.New(EnvSocket + " is not set: this program was not started by a keeper")

// Program is the workload of a runner. Load is called once, before any Run. Run is called for one order at a time.
type Program interface {
	// Load loads the weights and returns their digest.
	Load(ctx context.Context) (modelDigest string, err error)

	// Run executes an order, starting from fresh state. Its context ends if the attempt is cancelled, with the cause
	// ErrCancelled, or if the keeper is gone. Run must then return immediately, even in the middle of a step. An
	// *Error in the error's chain is reported unchanged. Any other error is reported as a non-retryable
	// ClassInternal. Serve fills in the result's attempt.
	Run(ctx context.Context, order Order, progress Progress) (Result, error)
}

// Progress lets a Run report its progress and save its state. Its methods fill in the attempt. All methods except
// Save are safe for concurrent use.
type Progress interface {
	Stage(stage string)
	Step(step Step)

	// Warn reports a problem that does not end the run.
	Warn(class, message string)

	// Save must be called after each completed step, before the next one starts. step is the number of completed
	// steps. If a checkpoint was ordered for this step, Save calls snapshot, and writes the result in the background.
	// The snapshot's bytes must not be modified afterwards.
	//
	// Save usually returns immediately. It blocks while the keeper holds the gang, or while too many earlier shards
	// are still being written. Its only error is the cause of ctx's cancellation.
	Save(ctx context.Context, step int, snapshot func() []byte) error
}

// Serve connects to the keeper, loads the program, and executes orders. It returns nil when the keeper drains the
// runner. It returns an error if the connection is lost, the load fails or ctx ends, and cancels any run in progress.
func Serve(ctx context.Context, program Program) error {
	path := os.Getenv(EnvSocket)
	if path == "" {
		return ErrNoSocket
	}
	localRank := 0
	if text := os.Getenv(envLocalRank); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 0 {
			return fmt.Errorf("serve a keeper: %s is %q, want a non-negative integer", envLocalRank, text)
		}
		localRank = n
	}
	dialer := net.Dialer{Timeout: dialTimeout}
	nc, err := dialer.DialContext(ctx, "unix", path)
	if err != nil {
		return fmt.Errorf("connect to the keeper (%s): %w", EnvSocket, err)
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	s := &server{
		conn:       NewConn(nc, ToRunner),
		program:    program,
		stop:       stop,
		inbox:      make(chan Message, inboxLength),
		finished:   make(chan Message, 1),
		writeSlots: make(chan struct{}, maxWriting),
	}
	s.models = acceptParking(program, s.send)
	defer s.conn.Close()
	go s.receive(ctx)
	return s.serve(ctx, localRank)
}

// server is the state of one call to Serve. One goroutine owns it. Only receive and the jobs' Run calls execute on
// other goroutines.
type server struct {
	conn    *Conn
	program Program
	models  *modelSet               // nil without parking
	stop    context.CancelCauseFunc // ends Serve with a cause

	inbox      chan Message
	finished   chan Message  // the current job's result or failure
	writeSlots chan struct{} // semaphore with one slot per shard being written

	current, next *job
	recent        []Attempt // the newest accepted orders, oldest first
	draining      bool
}

// job is a running or queued order. It implements Progress for that order.
type job struct {
	*saver
	server *server
	cancel context.CancelCauseFunc // nil until started
}

func (s *server) receive(ctx context.Context) {
	for {
		m, err := s.conn.Receive()
		if err != nil {
			s.stop(fmt.Errorf("the keeper's connection ended: %w", err))
			return
		}
		select {
		case s.inbox <- m:
		case <-ctx.Done():
			return
		}
	}
}

// load loads the single model of a program that does not use parking.
func (s *server) load(ctx context.Context) error {
	digest, err := s.program.Load(ctx)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil {
		s.send(Failure{Error: toError(err, ClassLoad)})
		return fmt.Errorf("load the program's weights: %w", err)
	}
	s.send(Ready{ModelDigest: digest})
	return nil
}

func (s *server) serve(ctx context.Context, localRank int) error {
	s.send(Hello{Protocol: Protocol, LocalRank: localRank, PID: os.Getpid(), Parking: s.models != nil})
	if s.models == nil {
		if err := s.load(ctx); err != nil {
			return err
		}
	}
	for !s.draining || s.current != nil {
		select {
		case m := <-s.inbox:
			s.handle(ctx, m)
		case done := <-s.models.completions():
			done()
		case outcome := <-s.finished:
			s.send(outcome)
			s.current = nil
			if next := s.next; next != nil {
				s.next = nil
				s.start(ctx, next)
			}
		case <-ctx.Done():
			s.awaitCurrent()
			return context.Cause(ctx)
		}
	}
	return nil
}

func (s *server) awaitCurrent() {
	if s.current == nil {
		return
	}
	timeout := time.NewTimer(stopTimeout)
	defer timeout.Stop()
	select {
	case <-s.finished:
	case <-timeout.C:
	}
}

func (s *server) handle(ctx context.Context, m Message) {
	switch m := m.(type) {
	case Order:
		s.acceptOrder(ctx, m)
	case Cancel:
		s.cancelAttempt(m.Attempt)
	case CheckpointOrder:
		for _, j := range []*job{s.current, s.next} {
			if j != nil && j.order.Attempt == m.Attempt {
				j.handleOrder(m)
			}
		}
	case Load, Wake, Evict:
		if err := s.models.handle(ctx, m, s.current != nil); err != nil {
			s.stop(err)
		}
	case Drain:
		s.draining = true
		if s.next != nil {
			s.refuse(s.next.order.Attempt, Error{Class: ClassDraining, Retryable: true, Message: "the runner is draining"})
			s.next = nil
		}
	}
}

func (s *server) acceptOrder(ctx context.Context, order Order) {
	if s.isStale(order.Attempt) {
		return
	}
	switch {
	case s.draining:
		s.refuse(order.Attempt, Error{Class: ClassDraining, Retryable: true, Message: "the runner is draining"})
		return
	case s.models != nil && s.models.active == nil:
		s.refuse(order.Attempt, Error{Class: ClassLoad, Retryable: true, Message: "no model is active"})
		return
	case s.next != nil:
		s.refuse(order.Attempt, Error{Class: ClassBusy, Retryable: true, Message: fmt.Sprintf(
			"gang %q is running and gang %q is queued; a runner queues only one run", s.current.order.Gang, s.next.order.Gang)})
		return
	}
	s.recent = append(s.recent, order.Attempt)
	if len(s.recent) > recentAttempts {
		s.recent = slices.Delete(s.recent, 0, 1)
	}
	j := &job{saver: newSaver(order, s.writeSlots, s.send), server: s}
	if s.current != nil {
		s.next = j
		return
	}
	s.start(ctx, j)
}

// isStale reports whether this attempt, or a later attempt of its gang, was already accepted.
func (s *server) isStale(a Attempt) bool {
	return slices.ContainsFunc(s.recent, func(r Attempt) bool { return r.Gang == a.Gang && r.Number >= a.Number })
}

func (s *server) start(ctx context.Context, j *job) {
	runCtx, cancel := context.WithCancelCause(ctx)
	j.cancel = cancel
	s.current = j
	go func() {
		defer cancel(nil)
		result, err := s.program.Run(runCtx, j.order, j)
		j.flush(runCtx)
		if err != nil {
			s.finished <- Failure{Attempt: j.order.Attempt, Error: classify(runCtx, err)}
			return
		}
		result.Attempt = j.order.Attempt
		s.finished <- result
	}()
}

// cancelAttempt cancels the running or the queued job. It ignores any other attempt, which has either ended or was
// never ordered.
func (s *server) cancelAttempt(a Attempt) {
	switch {
	case s.current != nil && s.current.order.Attempt == a:
		s.current.cancel(ErrCancelled)
	case s.next != nil && s.next.order.Attempt == a:
		s.next = nil
		s.refuse(a, Error{Class: ClassCancelled, Message: ErrCancelled.Error()})
	}
}

func (s *server) refuse(a Attempt, why Error) { s.send(Failure{Attempt: a, Error: why}) }

// send sends a message to the keeper. If that fails, it stops Serve, because a runner that cannot report is useless.
func (s *server) send(m Message) {
	if err := s.conn.Send(m); err != nil {
		s.stop(fmt.Errorf("report to the keeper: %w", err))
	}
}

func (j *job) Stage(stage string) { j.server.send(Stage{Attempt: j.order.Attempt, Stage: stage}) }

func (j *job) Step(step Step) {
	step.Attempt = j.order.Attempt
	j.server.send(step)
}

func (j *job) Warn(class, message string) {
	j.server.send(Warning{Attempt: j.order.Attempt, Class: class, Message: message})
}
