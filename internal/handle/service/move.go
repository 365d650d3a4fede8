package service

import (
	"context"
	"errors"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/handle"
)

// attachmentTTL is how long an allocation is tracked after its last query.
const attachmentTTL = 2 * time.Minute

// moveHandles requests that Nomad replace the allocations that should leave their nodes.
func (s *sweeper) moveHandles(ctx context.Context, now time.Time) error {
	handles := s.handles.snapshot()
	for id, a := range handles {
		state := a.read()
		if now.Sub(state.lastQuery) > attachmentTTL {
			s.handles.remove(id)
		}
		if now.Sub(state.lastQuery) > attachmentTTL || state.state.Terminal() || state.moveReason != "" || s.Tenants()[a.namespace] == "" {
			delete(handles, id)
		}
	}
	if len(handles) == 0 {
		return nil
	}
	draining, drainErr := s.Nomad.Draining(ctx)
	idle, idleErr := s.IdleNodes(ctx)
	var moveErr error
	for id, a := range handles {
		if err := s.move(ctx, id, a, handle.Place{Age: now.Sub(a.since), NodeDraining: draining[a.nodeID], NodeIdle: idle[a.nodeID]}); err != nil {
			moveErr = err
		}
	}
	return errors.Join(drainErr, idleErr, moveErr)
}

func (s *sweeper) move(ctx context.Context, id string, a *attachment, place handle.Place) error {
	state := a.read()
	tracked := s.gangs.get(state.gang)
	place.GangRunning = state.state == client.Running
	place.GangEnded = state.state.Terminal()
	place.LogsStalled = state.logsStalled
	place.LeftIdleBefore = tracked == nil || tracked.leftIdleNodes[a.nodeID]
	why := place.MoveReason()
	a.update(func(s *attachmentState) { s.moveReason = why })
	if why == "" {
		a.update(func(s *attachmentState) { s.moveError = "" })
		return nil
	}
	if tracked != nil && place.NodeIdle {
		tracked.leftIdleNodes[a.nodeID] = true
	}
	if err := s.Nomad.Replace(ctx, a.namespace, id); err != nil {
		a.update(func(s *attachmentState) {
			s.moveReason = ""
			s.moveError = err.Error()
		})
		return err
	}
	s.Log.Info("moved the handle of a Nomad job because "+why, "namespace", a.namespace, "job", a.job, "node", a.nodeName)
	return nil
}
