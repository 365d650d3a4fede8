package leader

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/timeline"
)

// Submit accepts all gangs or none. The gangs that it returns are durable.
func (l *Loop) Submit(ctx context.Context, specs []gang.Spec) ([]ganginfo.Status, error) {
	l.submissions.Add(1)
	if err := gangs.CheckCount(specs); err != nil {
		return nil, err
	}
	accepted, err := l.checkAndSubmit(ctx, specs)
	if specs[0].Submission == nil || !errors.As(err, new(*gang.RefusedError)) {
		return accepted, err
	}
	// Let the core reply to the refusal. It may have accepted an earlier request with the same idempotency key,
	// before the template changed, and then returns that request's gangs.
	return l.request(ctx, func(reply int) msg.Input {
		return msg.SubmitRequest{Specs: specs, Reply: reply, Rejected: err}
	})
}

// Submissions returns how often Submit has been called.
func (l *Loop) Submissions() uint64 { return l.submissions.Load() }

func (l *Loop) checkAndSubmit(ctx context.Context, specs []gang.Spec) ([]ganginfo.Status, error) {
	unclaim, err := l.claims.acquire(claimToUse, namedGangs(specs)...)
	if err != nil {
		return nil, err
	}
	defer unclaim()
	var releases []func()
	defer func() {
		for _, release := range releases {
			release()
		}
	}()
	in, err := l.checkSubmission(ctx, specs, func(spec *gang.Spec, image string) error {
		release, err := l.pin(ctx, spec, image)
		if err == nil {
			releases = append(releases, release)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	release, err := l.pinImages(ctx, in)
	if err != nil {
		return nil, err
	}
	defer release()
	timeline.From(ctx).End("check")
	return l.request(ctx, func(reply int) msg.Input {
		in.Reply = reply
		return in
	})
}

// checkSubmission does the part of a submission that needs I/O. pin resolves each gang's versions.
func (l *Loop) checkSubmission(ctx context.Context, specs []gang.Spec, pin func(spec *gang.Spec, image string) error) (in msg.SubmitRequest, _ error) {
	templates := make(map[string]msg.Template)
	for _, s := range specs {
		if err := s.Validate(); err != nil {
			return in, gang.NameRefused(s.Name, gang.Refuse("%v", err))
		}
		if _, done := templates[s.Template]; done {
			continue
		}
		template, err := l.CheckTemplate(ctx, s.Template)
		if refused, ok := errors.AsType[*gang.RefusedError](err); ok && refused.Code == gang.UnknownTemplate {
			err = l.refuseMissingTemplate(ctx, s, refused)
		}
		if err != nil {
			return in, gang.NameRefused(s.Name, err)
		}
		templates[s.Template] = template
	}
	specs = slices.Clone(specs)
	for i := range specs {
		templates[specs[i].Template].Fill(&specs[i])
		if err := templates[specs[i].Template].Admit(&specs[i]); err != nil {
			return in, gang.NameRefused(specs[i].Name, err)
		}
	}
	for i := range specs {
		image := templates[specs[i].Template].Image
		if hasOwnImage(specs[i]) {
			image = ""
		}
		if err := pin(&specs[i], image); err != nil {
			return in, err
		}
	}
	if err := gangs.CheckSize(specs); err != nil {
		return in, err
	}
	in = msg.SubmitRequest{Specs: specs, Templates: templates}
	if err := l.findDependencies(ctx, &in); err != nil {
		return in, err
	}
	return in, nil
}

// CheckTemplate returns a template, or a *gang.RefusedError if it is missing or invalid.
func (l *Loop) CheckTemplate(ctx context.Context, name string) (msg.Template, error) {
	template, err := l.templates.get(ctx, name)
	switch {
	case errors.Is(err, msg.ErrTemplateMissing):
		err = gang.UnknownTemplate.Refuse("template", "%v", err)
	case errors.Is(err, msg.ErrTemplate):
		err = gang.RefuseField("template", "%v", err)
	case err != nil:
		err = fmt.Errorf("check template %s: %w: %w", name, err, gang.ErrNotNow)
	}
	return template, err
}

// Cancel ends a gang permanently.
func (l *Loop) Cancel(ctx context.Context, id gang.ID) (ganginfo.Status, error) {
	return l.requestOne(ctx, id, gang.ErrTerminal, func(reply int) msg.Input { return msg.CancelRequest{ID: id, Reply: reply} })
}

// SaveAndStop pauses or cancels a gang after a last save.
func (l *Loop) SaveAndStop(ctx context.Context, id gang.ID, o gang.StopOptions, by gang.Actor) (ganginfo.Status, error) {
	return l.requestOne(ctx, id, gang.ErrTerminal, func(reply int) msg.Input {
		return msg.StopRequest{ID: id, StopOptions: o, By: by, Reply: reply}
	})
}

// Hold keeps a queued gang from starting or, if held is false, releases it.
func (l *Loop) Hold(ctx context.Context, id gang.ID, held bool, by gang.Actor) (ganginfo.Status, error) {
	return l.requestOne(ctx, id, gang.ErrNotWaiting, func(reply int) msg.Input {
		return msg.HoldRequest{ID: id, Held: held, By: by, Reply: reply}
	})
}

// ForceRelease releases a gang and ends its wait for lost writers.
func (l *Loop) ForceRelease(ctx context.Context, id gang.ID, by gang.Actor) (ganginfo.Status, error) {
	return l.requestOne(ctx, id, gang.ErrNotWaiting, func(reply int) msg.Input {
		return msg.HoldRequest{ID: id, Force: true, By: by, Reply: reply}
	})
}

// Update changes a gang, or the unfinished elements of an array.
func (l *Loop) Update(ctx context.Context, id gang.ID, update gang.Update) error {
	return l.command(ctx, func(reply int) msg.Input { return msg.UpdateRequest{ID: id, Update: update, Reply: reply} })
}

// Reorder moves a queued gang before another gang of the same tenant and tier. If before is empty, it moves the gang
// to the front or, with last, to the back.
func (l *Loop) Reorder(ctx context.Context, id, before gang.ID, last bool) (ganginfo.Status, error) {
	return l.requestOne(ctx, id, gang.ErrNotWaiting, func(reply int) msg.Input {
		return msg.ReorderRequest{ID: id, Before: before, Last: last, Reply: reply}
	})
}

// PlanWindow schedules a maintenance window. It replaces any window of the same name.
func (l *Loop) PlanWindow(ctx context.Context, w gang.Window) error {
	return l.command(ctx, func(reply int) msg.Input { return msg.WindowRequest{Window: w, Reply: reply} })
}

// CancelWindow cancels a current or future maintenance window.
func (l *Loop) CancelWindow(ctx context.Context, name string) error {
	return l.command(ctx, func(reply int) msg.Input { return msg.WindowGoneRequest{Name: name, Reply: reply} })
}

// StartQuarantine excludes a GPU from scheduling at an operator's request.
func (l *Loop) StartQuarantine(ctx context.Context, uuid, why string) error {
	return l.command(ctx, func(reply int) msg.Input { return msg.QuarantineRequest{UUID: uuid, Why: why, Reply: reply} })
}

// EndQuarantine releases a GPU from quarantine. gpu is a UUID or a unique prefix of one.
func (l *Loop) EndQuarantine(ctx context.Context, gpu string) error {
	return l.command(ctx, func(reply int) msg.Input { return msg.EndQuarantineRequest{GPU: gpu, Reply: reply} })
}

// requestOne sends a request whose reply is one gang. If the gang is already archived, the error wraps errIfArchived.
func (l *Loop) requestOne(ctx context.Context, id gang.ID, errIfArchived error, in func(reply int) msg.Input) (ganginfo.Status, error) {
	statuses, err := l.request(ctx, in)
	if len(statuses) == 1 {
		return statuses[0], err
	}
	if errors.Is(err, gang.ErrNotFound) {
		if g, archiveErr := l.findArchived(ctx, id); archiveErr == nil {
			return g, fmt.Errorf("gang %s is in state %s: %w", id, g.State, errIfArchived)
		}
	}
	return ganginfo.Status{}, err
}

// enqueueTimeout is how long a request waits for the loop to receive it. Under overload, requests are refused after
// this time, before they have had any effect, so that none waits for long.
const enqueueTimeout = 2 * time.Second

// command is like request, for an input whose reply has no gangs.
func (l *Loop) command(ctx context.Context, in func(reply int) msg.Input) error {
	_, err := l.request(ctx, in)
	return err
}

// request sends an input to the core, and waits for the reply.
func (l *Loop) request(ctx context.Context, in func(reply int) msg.Input) ([]ganginfo.Status, error) {
	t := l.leading()
	if t == nil {
		return nil, gang.ErrNotLeading
	}
	reply, answer, err := t.reserveReply()
	if err != nil {
		return nil, err
	}
	defer t.replies.Drop(reply)
	defer t.timelines.track(reply, timeline.From(ctx))()
	timeout := time.NewTimer(enqueueTimeout)
	defer timeout.Stop()
	select {
	case t.requests <- in(reply):
	case <-timeout.C:
		return nil, t.timeoutError()
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-t.ctx.Done():
		return nil, gang.ErrNotLeading
	}
	// Keep waiting if the term ends, because the request may already be on its way to Consul. The writer knows the
	// outcome, and fails the requests to which it cannot reply.
	value, err := await(ctx, nil, answer)
	if err != nil {
		return nil, err
	}
	a := value.(msg.Answer)
	return a.Statuses, a.Err
}

// reserveReply reserves a reply slot for a user's request.
func (t *term) reserveReply() (int, <-chan any, error) {
	reply, answer, err := t.replies.Expect()
	if errors.Is(err, gang.ErrOverloaded) {
		t.countFull("requests")
	}
	return reply, answer, err
}

// reserveNodeReply reserves a reply slot for a node's request. It ignores MaxRequests, so that users cannot delay a
// node that has a lease to renew. The number of such requests is bounded by the number of streams.
func (t *term) reserveNodeReply() (int, <-chan any, error) { return t.replies.ExpectUnlimited() }

// timeoutError returns the error for a request that has exceeded enqueueTimeout.
func (t *term) timeoutError() error {
	select {
	case <-t.deciding:
		t.countFull("requests")
		return fmt.Errorf("the request waited %s and was not processed: %w", enqueueTimeout, gang.ErrOverloaded)
	default:
		return step.ErrReconciling
	}
}

// await waits for a reply. It fails if ctx ends first, or with gang.ErrNotLeading if ended is closed first.
func await(ctx context.Context, ended <-chan struct{}, answer <-chan any) (any, error) {
	select {
	case value := <-answer:
		if err, failed := value.(error); failed {
			return nil, err
		}
		return value, nil
	case <-ended:
		return nil, errTermEnded
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// The errors for requests that are pending when a term ends. After errTermEnded, the request had no effect. After
// errOutcomeUnknown, it may have been committed.
var (
	errTermEnded      = fmt.Errorf("leadership lost before the request completed: %w", gang.ErrNotLeading)
	errOutcomeUnknown = fmt.Errorf("leadership lost while the request was being committed; %w (%w)", gang.ErrOutcomeUnknown, gang.ErrNotLeading)
)

// Leading reports whether this agent leads.
func (l *Loop) Leading() bool { return l.leading() != nil }

// PrefetchWeights starts downloads, and returns without waiting for them. The downloads survive a failover once the
// nodes have received their orders.
func (l *Loop) PrefetchWeights(ctx context.Context, p weights.Prefetch) error {
	return l.command(ctx, func(reply int) msg.Input { return msg.PrefetchRequest{Prefetch: p, Reply: reply} })
}

// PassHealthCheck ends a quarantine, unless a later one has replaced it.
func (l *Loop) PassHealthCheck(ctx context.Context, q gang.Quarantine) error {
	return l.command(ctx, func(reply int) msg.Input {
		return msg.EndQuarantineRequest{GPU: q.UUID, CheckedSince: q.Since, Reply: reply}
	})
}

// FailHealthCheck confirms a quarantine, unless a later one has replaced it.
func (l *Loop) FailHealthCheck(ctx context.Context, q gang.Quarantine) error {
	return l.command(ctx, func(reply int) msg.Input {
		return msg.HealthCheckFailed{UUID: q.UUID, Since: q.Since, Reply: reply}
	})
}

// CreateToken stores a new token durably, and returns it with its secret, which is not stored.
func (l *Loop) CreateToken(ctx context.Context, t auth.Token) (created auth.Token, secret string, err error) {
	var random [auth.RandomBytes]byte
	rand.Read(random[:])
	record, secret := auth.New(t, random)
	if err := l.command(ctx, func(reply int) msg.Input { return msg.TokenRequest{Record: record, Reply: reply} }); err != nil {
		return auth.Token{}, "", err
	}
	return record.Token, secret, nil
}

// RevokeToken deletes a token.
func (l *Loop) RevokeToken(ctx context.Context, id string) error {
	return l.command(ctx, func(reply int) msg.Input { return msg.TokenGoneRequest{ID: id, Reply: reply} })
}

// Declare sends the registry's models, and the lanes that rollouts need, to this term's core.
func (l *Loop) Declare(ctx context.Context, d catalog.Declaration) error {
	return l.command(ctx, func(reply int) msg.Input { return msg.ModelsDeclared{Declaration: d, Reply: reply} })
}
