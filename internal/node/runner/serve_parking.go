package runner

import (
	"context"
	"errors"
	"fmt"
	"os"
)

// ParkingProgram is a Program that can keep several models in host RAM. If the keeper offers parking,
// Serve calls LoadModel instead of Load, and Run uses the model that was woken last.
type ParkingProgram interface {
	Program

	// LoadModel reads a model into host RAM. It may be called during a Run or another LoadModel, and its
	// context ends if the model is evicted meanwhile. An *Error or *TooLargeError in err's chain is
	// reported as it is; any other error as ClassLoad.
	LoadModel(ctx context.Context, load Load) (LoadedModel, error)
}

// LoadedModel is one model of a ParkingProgram. Wake and Park are never called during a Run.
type LoadedModel interface {
	// Bytes is the host RAM that this rank keeps for the model outside Load.SharedDir.
	Bytes() int64
	// Wake moves the model to the GPUs, and returns its digest. The copy in RAM stays.
	Wake(ctx context.Context) (modelDigest string, err error)
	// Park frees the model's GPU memory.
	Park() error
	// Free releases all of the model's memory. It may be called during a Run of another model.
	Free()
}

// TooLargeError is returned by LoadModel if the model needs more than Load.MaxBytes.
type TooLargeError struct {
	// Bytes is the host RAM that all ranks of the lane together would need.
	Bytes int64
}

func (e *TooLargeError) Error() string {
	return fmt.Sprintf("the model needs %d bytes of host RAM", e.Bytes)
}

// modelSet executes the keeper's orders about models. Loads and evictions run in the background, so that they cannot
// delay a cancel. Everything else runs on the server's goroutine.
type modelSet struct {
	program ParkingProgram
	send    func(Message)
	byID    map[int]*trackedModel
	active  *trackedModel
	digest  string // the digest of the active model
	// finished delivers the functions to call on the server's goroutine when background work has finished.
	finished chan func()
}

// trackedModel is the state of one model, from its Load order until its Evicted report.
type trackedModel struct {
	id       int
	loaded   LoadedModel // nil while it loads
	stopLoad context.CancelFunc
	evicting bool
}

// acceptParking returns nil unless both the program and the keeper support parking.
func acceptParking(program Program, send func(Message)) *modelSet {
	p, ok := program.(ParkingProgram)
	if !ok || os.Getenv(EnvParking) != "1" {
		return nil
	}
	return &modelSet{program: p, send: send, byID: make(map[int]*trackedModel), finished: make(chan func())}
}

// completions returns the channel that signals finished background work. Without parking it returns nil, which blocks forever.
func (s *modelSet) completions() <-chan func() {
	if s == nil {
		return nil
	}
	return s.finished
}

// handle executes a Load, Wake or Evict. Its errors wrap ErrProtocol.
func (s *modelSet) handle(ctx context.Context, order Message, running bool) error {
	if s == nil {
		return fmt.Errorf("%w: %s without parking", ErrProtocol, order.Type())
	}
	switch order := order.(type) {
	case Load:
		if s.byID[order.ID] != nil {
			return fmt.Errorf("%w: load repeats the id %d", ErrProtocol, order.ID)
		}
		s.load(ctx, order)
	case Wake:
		if running {
			return fmt.Errorf("%w: wake during a run", ErrProtocol)
		}
		if err := s.wake(ctx, order.ID); err != nil {
			s.send(ModelError{ID: order.ID, Class: ClassWake, Message: clip(err.Error())})
		} else {
			s.send(Ready{ID: order.ID, ModelDigest: s.digest})
		}
	case Evict:
		if running && s.active != nil && s.active.id == order.ID {
			return fmt.Errorf("%w: evict of the active model during a run", ErrProtocol)
		}
		s.evict(ctx, order.ID)
	}
	return nil
}

// runInBackground calls work in a new goroutine, and then calls done on the server's goroutine.
func (s *modelSet) runInBackground(ctx context.Context, work, done func()) {
	go func() {
		work()
		select {
		case s.finished <- done:
		case <-ctx.Done():
		}
	}()
}

func (s *modelSet) load(ctx context.Context, order Load) {
	loadCtx, stop := context.WithCancel(ctx)
	m := &trackedModel{id: order.ID, stopLoad: stop}
	s.byID[m.id] = m
	var loaded LoadedModel
	var err error
	s.runInBackground(ctx, func() { loaded, err = s.program.LoadModel(loadCtx, order) }, func() {
		stop()
		switch {
		case err != nil && m.evicting:
			s.finishEviction(m.id)
		case err != nil:
			delete(s.byID, m.id)
			s.send(loadError(m.id, err))
		case m.evicting:
			s.runInBackground(ctx, loaded.Free, func() { s.finishEviction(m.id) })
		default:
			m.loaded = loaded
			s.send(Loaded{ID: m.id, Bytes: loaded.Bytes()})
		}
	})
}

func loadError(id int, err error) ModelError {
	if large := new(TooLargeError); errors.As(err, &large) {
		return ModelError{ID: id, Class: ClassTooLarge, Message: clip(err.Error()), Bytes: large.Bytes}
	}
	e := toError(err, ClassLoad)
	return ModelError{ID: id, Class: e.Class, Message: e.Message}
}

// wake parks the active model, and activates the given one. If it fails, no model is active.
func (s *modelSet) wake(ctx context.Context, id int) (err error) {
	m := s.byID[id]
	previous := s.active
	if m != nil && m == previous {
		return nil
	}
	s.active = nil
	if previous != nil {
		if err := previous.loaded.Park(); err != nil {
			return fmt.Errorf("park the active model: %w", err)
		}
	}
	if m == nil || m.loaded == nil || m.evicting {
		return fmt.Errorf("model %d is not loaded", id)
	}
	s.digest, err = m.loaded.Wake(ctx)
	if err == nil {
		s.active = m
	}
	return err
}

func (s *modelSet) evict(ctx context.Context, id int) {
	switch m := s.byID[id]; {
	case m == nil:
		s.finishEviction(id)
	case m.evicting: // one answer serves both orders
	case m == s.active: // the GPUs must be free before the next order
		s.active = nil
		m.loaded.Free()
		s.finishEviction(id)
	case m.loaded == nil:
		m.evicting = true
		m.stopLoad()
	default:
		m.evicting = true
		s.runInBackground(ctx, m.loaded.Free, func() { s.finishEviction(id) })
	}
}

func (s *modelSet) finishEviction(id int) {
	delete(s.byID, id)
	s.send(Evicted{ID: id})
}
