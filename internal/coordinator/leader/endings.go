package leader

import (
	"context"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Subscribe replaces the list of tenants that get a webhook event when one of their gangs ends. It applies to every
// later request.
func (l *Loop) Subscribe(ctx context.Context, tenants []string) error {
	return l.submitInput(ctx, msg.Subscribers{Tenants: tenants})
}

// AwaitEndings waits until gangs or arrays have durably ended, and returns up to limit of them. It returns the same
// ones until MarkAnnounced is called, even in a later term. Only one caller may wait at a time.
func (l *Loop) AwaitEndings(ctx context.Context, limit int) ([]ganginfo.Ending, error) {
	t := l.leading()
	if t == nil {
		return nil, gang.ErrNotLeading
	}
	for {
		endings, err := readCore(ctx, l, func(v coordinator.View) []ganginfo.Ending { return v.Unannounced(limit) })
		if err != nil || len(endings) > 0 {
			return endings, err
		}
		select {
		case <-t.endings:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-t.ctx.Done():
			return nil, gang.ErrNotLeading
		}
	}
}

// MarkAnnounced reports that the webhook events of these gangs and arrays are durable.
func (l *Loop) MarkAnnounced(ctx context.Context, ids []gang.ID) error {
	return l.submitInput(ctx, msg.EndingsAnnounced{IDs: ids})
}

// submitInput returns once the loop has received an input, which therefore precedes all later requests and queries.
func (l *Loop) submitInput(ctx context.Context, in msg.Input) error {
	t := l.leading()
	if t == nil {
		return gang.ErrNotLeading
	}
	select {
	case t.requests <- in:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-t.ctx.Done():
		return gang.ErrNotLeading
	}
}

// loadSubscribers reads the subscribed tenants. It runs before a term's first step, in which a gang can already end.
func (l *Loop) loadSubscribers(ctx context.Context) ([]string, error) {
	if l.cfg.Subscribers == nil {
		return nil, nil
	}
	return l.cfg.Subscribers(ctx)
}
