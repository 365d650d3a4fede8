package service

import (
	"context"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/video"
)

const (
	// maxEndings limits the endings announced in one round, and announceInterval is the minimum time between rounds.
	maxEndings       = 256
	announceInterval = 200 * time.Millisecond
)

// Endings is the scheduler's durable list of the gangs and arrays that have ended, and wait to be announced.
type Endings interface {
	// Subscribe selects the tenants whose endings are listed from now on.
	Subscribe(ctx context.Context, tenants []string) error
	// AwaitEndings blocks until there are endings. It returns the same ones until they are passed to Announced.
	AwaitEndings(ctx context.Context, limit int) ([]ganginfo.Ending, error)
	MarkAnnounced(ctx context.Context, ids []gang.ID) error
}

// Subscribers reads from Consul which tenants have a webhook for gang events. It can be called before Lead.
func (s *Service) Subscribers(ctx context.Context) ([]string, error) {
	records, err := s.cfg.Records.Load(ctx, video.EndpointPrefix)
	if err != nil {
		return nil, fmt.Errorf("read webhooks: %w", err)
	}
	var endpoints []*video.Endpoint
	for _, kv := range records {
		if e, err := video.DecodeEndpoint(kv.Key, kv.Value); err == nil { // Service.load logs the corrupt records
			endpoints = append(endpoints, e)
		}
	}
	return video.Subscribers(endpoints), nil
}

// announce turns endings into webhook deliveries until the term ends.
func (s *Service) announce(run *loopRun) {
	for {
		if err := s.announceBatch(run); err != nil && run.ctx.Err() == nil {
			s.cfg.Log.Debug("failed to announce ended gangs; will retry", "error", err)
		}
		if retry.Sleep(run.ctx, announceInterval) != nil {
			return
		}
	}
}

// announceBatch announces one batch of endings, and releases them only once their deliveries are durable. After a
// failover in between, the next leader announces them again, with the same event IDs.
func (s *Service) announceBatch(run *loopRun) error {
	endings, err := s.cfg.Endings.AwaitEndings(run.ctx, maxEndings)
	if err != nil {
		return err
	}
	_, err = s.callInRun(run.ctx, run, func(replyID int) video.Input { return video.Announce{Endings: endings, ReplyID: replyID} })
	if err != nil {
		return err
	}
	ids := make([]gang.ID, len(endings))
	for i, ending := range endings {
		ids[i] = ending.ID
	}
	return s.cfg.Endings.MarkAnnounced(run.ctx, ids)
}
