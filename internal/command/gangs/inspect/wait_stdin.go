package inspect

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/connect"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/retry"
)

const (
	// maxWatches is the most event streams that a waiter has open.
	maxWatches = 32
	// watchTurn is how long a gang keeps its stream while other gangs need one.
	watchTurn = 4 * time.Second
)

// waitResult is a line of the output of "gangd wait -stdin". It has either a gang or an error.
type waitResult struct {
	ID    string               `json:"id"`
	Gang  *client.Gang         `json:"gang,omitempty"`
	Error *cmdline.ErrorReport `json:"error,omitempty"`
	// Warnings concern the output of a gang that has succeeded. On standard error, they could arrive after the result.
	Warnings []string `json:"warnings,omitempty"`
}

// waiter implements "gangd wait -stdin", with which one process serves all waits of a program.
//
// Any number of gangs take turns with a fixed number of event streams. A gang that has ended frees its stream at once,
// so the end of the last gang is noticed without delay. Besides one request for each gang, the agent gets at most
// maxWatches requests in each turn.
type waiter struct {
	t      *terminal.Terminal
	client *client.Client
	turn   time.Duration
	// streams holds a value for each open stream, and queued counts the gangs that wait for one.
	streams chan struct{}
	queued  atomic.Int64
	// printing serializes the output.
	printing sync.Mutex
}

func newWaiter(t *terminal.Terminal, c *client.Client) *waiter {
	return &waiter{t: t, client: c, turn: watchTurn, streams: make(chan struct{}, maxWatches)}
}

// serve prints a result for each ID on standard input. It returns as soon as the input ends, so that the process
// cannot outlive the program that started it.
func (w *waiter) serve(ctx context.Context) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	inputEnded := errors.New("the input has ended")
	go func() {
		lines := bufio.NewScanner(w.t.In)
		for lines.Scan() {
			id := strings.TrimSpace(lines.Text())
			go func() {
				if err := w.report(ctx, id); err != nil {
					stop(err)
				}
			}()
		}
		stop(errors.Join(inputEnded, lines.Err()))
	}()
	<-ctx.Done()
	if err := context.Cause(ctx); !errors.Is(err, inputEnded) {
		return err
	}
	return nil
}

// report waits for a gang, and prints its result. It returns only the errors that concern all gangs.
func (w *waiter) report(ctx context.Context, id string) error {
	result := waitResult{ID: id}
	g, err := w.wait(ctx, id)
	switch {
	case err == nil:
		result.Gang = &g
	case connect.IsOutage(err):
		return cmdline.WithCode(cmdline.CodeUnreachable, err)
	default:
		result.Error = new(cmdline.Report(err))
	}
	if g.State == client.Succeeded {
		withResult := g
		withResult.PartialAttempts = nil // its result replaces what earlier attempts left
		result.Warnings = view.OutputNotes(withResult)
		if text := view.SeparateCopiesText(g); text != "" {
			result.Warnings = append(result.Warnings, text)
		}
	}
	w.printing.Lock()
	defer w.printing.Unlock()
	return json.NewEncoder(w.t.Out).Encode(result)
}

// wait watches a gang in turns until it ends, and prints each of its warnings once.
func (w *waiter) wait(ctx context.Context, id string) (client.Gang, error) {
	warned := map[string]bool{"": true}
	warn := func(g client.Gang) {
		w.printing.Lock()
		defer w.printing.Unlock()
		for _, warning := range []string{view.CheckpointWarning(g), view.PreemptionWarning(g), g.IdleWarning} {
			if !warned[warning] {
				warned[warning] = true
				w.t.Warn("%s: %s", id, warning)
			}
		}
	}
	for {
		g, err := w.watchForOneTurn(ctx, id, warn)
		if ctx.Err() != nil || !errors.Is(err, context.Canceled) {
			return g, err
		}
	}
}

// watchForOneTurn is like Client.Watch, but fails with context.Canceled if it passes its stream to another gang.
// The turn starts with the first status, so that Watch can still give up on an unreachable agent.
func (w *waiter) watchForOneTurn(ctx context.Context, id string, observe func(client.Gang)) (client.Gang, error) {
	w.queued.Add(1)
	w.streams <- struct{}{}
	w.queued.Add(-1)
	defer func() { <-w.streams }()

	ctx, endTurn := context.WithCancel(ctx)
	defer endTurn()
	startTurn := sync.OnceFunc(func() {
		go func() {
			for retry.Sleep(ctx, w.turn) == nil {
				if w.queued.Load() > 0 {
					endTurn()
				}
			}
		}()
	})
	return w.client.Watch(ctx, id, func(u client.Update) {
		if u.Gang != nil && !u.Gang.State.Terminal() {
			startTurn()
			observe(*u.Gang)
		}
	})
}
