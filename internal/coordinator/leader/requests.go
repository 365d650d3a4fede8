package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Submit accepts all gangs or none; what it returns is durable.
func (l *Loop) Submit(ctx context.Context, specs []gang.Spec) ([]gang.Status, error) {
	if err := coordinator.CheckCount(specs); err != nil {
		return nil, err
	}
	accepted, err := l.checkAndSubmit(ctx, specs)
	if specs[0].Submission == nil || !errors.As(err, new(*gang.RefusedError)) {
		return accepted, err
	}
	// An earlier attempt may have been accepted before its template changed.
	return l.request(ctx, func(reply int) coordinator.Input {
		return coordinator.SubmitRequest{Specs: specs, Reply: reply, Rejected: err}
	})
}

func (l *Loop) checkAndSubmit(ctx context.Context, specs []gang.Spec) ([]gang.Status, error) {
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
	return l.request(ctx, func(reply int) coordinator.Input {
		in.Reply = reply
		return in
	})
}

// checkSubmission does the part of a submission that needs I/O. pin resolves each gang's versions.
func (l *Loop) checkSubmission(ctx context.Context, specs []gang.Spec, pin func(spec *gang.Spec, image string) error) (in coordinator.SubmitRequest, _ error) {
	checked := make(map[string]coordinator.Template)
	for _, s := range specs {
		if err := s.Validate(); err != nil {
			return in, gang.NameRefused(s.Name, gang.Refuse("%v", err))
		}
		if _, done := checked[s.Template]; done {
			continue
		}
		template, err := l.CheckTemplate(ctx, s.Template)
		if err != nil {
			return in, gang.NameRefused(s.Name, err)
		}
		checked[s.Template] = template
	}
	specs = slices.Clone(specs)
	for i := range specs {
		checked[specs[i].Template].Fill(&specs[i])
		if err := checked[specs[i].Template].Admit(&specs[i]); err != nil {
			return in, gang.NameRefused(specs[i].Name, err)
		}
	}
	for i := range specs {
		image := checked[specs[i].Template].Image
		if hasOwnImage(specs[i]) {
			image = ""
		}
		if err := pin(&specs[i], image); err != nil {
			return in, err
		}
	}
	if err := coordinator.CheckSize(specs); err != nil {
		return in, err
	}
	in = coordinator.SubmitRequest{Specs: specs, Templates: checked}
	if err := l.findDependencies(ctx, &in); err != nil {
		return in, err
	}
	return in, nil
}

// CheckTemplate returns a template, or a *gang.RefusedError if it is missing or invalid.
func (l *Loop) CheckTemplate(ctx context.Context, name string) (coordinator.Template, error) {
	template, err := l.checks.template(ctx, name)
	switch {
	case errors.Is(err, coordinator.ErrTemplate):
		err = gang.RefuseField("template", "%v", err)
	case err != nil:
		err = fmt.Errorf("check template %s: %w: %w", name, err, gang.ErrNotNow)
	}
	return template, err
}

// Cancel ends a gang for good.
func (l *Loop) Cancel(ctx context.Context, id gang.ID) (gang.Status, error) {
	return l.requestOne(ctx, id, gang.ErrTerminal, func(reply int) coordinator.Input { return coordinator.CancelRequest{ID: id, Reply: reply} })
}

// Hold keeps a gang that waits from starting, or no longer does.
func (l *Loop) Hold(ctx context.Context, id gang.ID, held bool, by gang.Actor) (gang.Status, error) {
	return l.requestOne(ctx, id, gang.ErrNotWaiting, func(reply int) coordinator.Input {
		return coordinator.HoldRequest{ID: id, Held: held, By: by, Reply: reply}
	})
}

// Update changes a gang, or the unfinished elements of an array.
func (l *Loop) Update(ctx context.Context, id gang.ID, update gang.Update) error {
	_, err := l.request(ctx, func(reply int) coordinator.Input {
		return coordinator.UpdateRequest{ID: id, Update: update, Reply: reply}
	})
	return err
}

// OverBudget says which budget a tenant has used up, or returns "".
func (l *Loop) OverBudget(ctx context.Context, tenant string) (string, error) {
	if !l.coreConfig().Policy.HasBudgets() {
		return "", nil
	}
	return ask(ctx, l, func(v coordinator.View) string { return v.OverBudget(tenant) })
}

// Reorder moves a gang that waits before another of its tenant and tier; where
// none is named, before or behind all of them.
func (l *Loop) Reorder(ctx context.Context, id, before gang.ID, last bool) (gang.Status, error) {
	return l.requestOne(ctx, id, gang.ErrNotWaiting, func(reply int) coordinator.Input {
		return coordinator.ReorderRequest{ID: id, Before: before, Last: last, Reply: reply}
	})
}

// Windows lists the maintenance windows that are planned, by their beginning.
func (l *Loop) Windows(ctx context.Context) ([]gang.WindowStatus, error) {
	return ask(ctx, l, coordinator.View.Windows)
}

// PlanWindow plans a maintenance window, or another than before under its name.
func (l *Loop) PlanWindow(ctx context.Context, w gang.Window) error {
	_, err := l.request(ctx, func(reply int) coordinator.Input { return coordinator.WindowRequest{Window: w, Reply: reply} })
	return err
}

// CallWindowOff ends a maintenance window, or one that was to be.
func (l *Loop) CallWindowOff(ctx context.Context, name string) error {
	_, err := l.request(ctx, func(reply int) coordinator.Input { return coordinator.WindowGoneRequest{Name: name, Reply: reply} })
	return err
}

// Quarantines lists the GPUs in quarantine, the latest first.
func (l *Loop) Quarantines(ctx context.Context) ([]gang.QuarantineStatus, error) {
	return ask(ctx, l, coordinator.View.Quarantines)
}

// StartQuarantine excludes a GPU from scheduling at an operator's request.
func (l *Loop) StartQuarantine(ctx context.Context, uuid, why string) error {
	_, err := l.request(ctx, func(reply int) coordinator.Input {
		return coordinator.QuarantineRequest{UUID: uuid, Why: why, Reply: reply}
	})
	return err
}

// EndQuarantine gives a GPU free again, which is named by its UUID or the beginning of
// that.
func (l *Loop) EndQuarantine(ctx context.Context, gpu string) error {
	_, err := l.request(ctx, func(reply int) coordinator.Input { return coordinator.EndQuarantineRequest{GPU: gpu, Reply: reply} })
	return err
}

// Outlook returns a gang with what is to be expected of it.
func (l *Loop) Outlook(ctx context.Context, id gang.ID) (gang.Outlook, error) {
	found, err := ask(ctx, l, func(v coordinator.View) *gang.Outlook { return v.Outlook(id) })
	switch {
	case err != nil:
		return gang.Outlook{}, err
	case found == nil:
		g, err := l.archived(ctx, id)
		return gang.Outlook{Status: g}, err
	}
	return *found, nil
}

// References returns what live gangs need from the blob store.
func (l *Loop) References(ctx context.Context) (coordinator.References, error) {
	return ask(ctx, l, coordinator.View.References)
}

// Shares says who has how much of the cluster.
func (l *Loop) Shares(ctx context.Context) (gang.Shares, error) {
	return ask(ctx, l, coordinator.View.Shares)
}

// requestOne sends an input that is answered with one gang. Of one that is in the archive
// too late says what is the matter.
func (l *Loop) requestOne(ctx context.Context, id gang.ID, late error, in func(reply int) coordinator.Input) (gang.Status, error) {
	statuses, err := l.request(ctx, in)
	if len(statuses) == 1 {
		return statuses[0], err
	}
	if errors.Is(err, gang.ErrNotFound) {
		if g, archived := l.archived(ctx, id); archived == nil {
			return g, fmt.Errorf("gang %s is in state %s: %w", id, g.State, late)
		}
	}
	return gang.Status{}, err
}

// takenWithin is how long a request waits for the loop. Those that come faster than they can
// be served are refused then, when nothing was done for them, and none has to wait for long.
const takenWithin = 2 * time.Second

// request sends an input that is answered.
func (l *Loop) request(ctx context.Context, in func(reply int) coordinator.Input) ([]gang.Status, error) {
	t := l.leading()
	if t == nil {
		return nil, gang.ErrNotLeading
	}
	reply, answer, err := t.expect()
	if err != nil {
		return nil, err
	}
	defer t.replies.Drop(reply)
	late := time.NewTimer(takenWithin)
	defer late.Stop()
	select {
	case t.requests <- in(reply):
	case <-late.C:
		return nil, t.notTaken()
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-t.ctx.Done():
		return nil, gang.ErrNotLeading
	}
	// When the term ends, what is asked may be on its way to Consul. The writer
	// knows what became of it, and abandons whoever it cannot answer.
	value, err := await(ctx, nil, answer)
	if err != nil {
		return nil, err
	}
	a := value.(coordinator.Answer)
	return a.Statuses, a.Err
}

// expect makes room for an answer to a user.
func (t *term) expect() (int, <-chan any, error) {
	reply, answer, err := t.replies.Expect()
	if errors.Is(err, gang.ErrOverloaded) {
		t.full("requests")
	}
	return reply, answer, err
}

// expectNode makes room for an answer to a node, which has a lease to renew: no number of users
// keeps it waiting. There are as many as there are streams.
func (t *term) expectNode() (int, <-chan any, error) { return t.replies.ExpectAnyway() }

// notTaken says why a request has waited for too long.
func (t *term) notTaken() error {
	select {
	case <-t.deciding:
		t.full("requests")
		return fmt.Errorf("the request waited %s and was not processed: %w", takenWithin, gang.ErrOverloaded)
	default:
		return fmt.Errorf("the new leader is still reconciling cluster state: %w", gang.ErrNotNow)
	}
}

// ask reads the core for a user.
func ask[T any](ctx context.Context, l *Loop, read func(coordinator.View) T) (T, error) {
	return askAs(ctx, l, (*term).expect, read)
}

func askAs[T any](ctx context.Context, l *Loop, expect func(*term) (int, <-chan any, error), read func(coordinator.View) T) (T, error) {
	var zero T
	t := l.leading()
	if t == nil {
		return zero, gang.ErrNotLeading
	}
	reply, answer, err := expect(t)
	if err != nil {
		return zero, err
	}
	defer t.replies.Drop(reply)
	select {
	case t.queries <- query{func(v coordinator.View) any { return read(v) }, reply}:
	case <-ctx.Done():
		return zero, ctx.Err()
	case <-t.ctx.Done():
		return zero, gang.ErrNotLeading
	}
	value, err := await(ctx, t.ctx.Done(), answer)
	if err != nil {
		return zero, err
	}
	return value.(T), nil
}

// await takes an answer; it ends with ctx, or, with gang.ErrNotLeading, with the
// term.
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

// What those are told who wait for an answer at the end of a term: what they
// asked for was not done, or may have been.
var (
	errTermEnded = fmt.Errorf("leadership lost before the request completed: %w", gang.ErrNotLeading)
	errUndecided = fmt.Errorf("leadership lost while the request was being committed; %w (%w)", gang.ErrOutcomeUnknown, gang.ErrNotLeading)
)

// Gang returns one gang, with its specification.
func (l *Loop) Gang(ctx context.Context, id gang.ID) (gang.Status, error) {
	found, err := ask(ctx, l, func(v coordinator.View) *gang.Status { return v.Gang(id) })
	switch {
	case err != nil:
		return gang.Status{}, err
	case found == nil:
		return l.archived(ctx, id)
	}
	return *found, nil
}

// Statuses returns those of some gangs that this agent knows and that are not in the archive,
// without specifications.
func (l *Loop) Statuses(ctx context.Context, ids []gang.ID) ([]gang.Status, error) {
	return ask(ctx, l, func(v coordinator.View) []gang.Status { return v.Statuses(ids) })
}

// Gangs lists the gangs that are wanted: those that live by acceptance, then
// those that have ended, the latest first. Total counts those beyond the limit
// too.
func (l *Loop) Gangs(ctx context.Context, want gang.Selection) (gangs []gang.Status, total int, err error) {
	found, err := ask(ctx, l, func(v coordinator.View) coordinator.Listing { return v.List(want) })
	return found.Gangs, found.Total, err
}

// Owners are the tenants of those of the gangs that are known.
func (l *Loop) Owners(ctx context.Context, of map[gang.ID]bool) (map[gang.ID]string, error) {
	return ask(ctx, l, func(v coordinator.View) map[gang.ID]string { return v.Owners(of) })
}

// Nodes returns the nodes in the order in which they were first seen.
func (l *Loop) Nodes(ctx context.Context) ([]cluster.NodeStatus, error) {
	nodes, err := ask(ctx, l, coordinator.View.Nodes)
	for i := range nodes {
		for _, g := range nodes[i].GPUs {
			if age, known := l.cfg.Nodes.Heard(g.UUID); known {
				nodes[i].HeardMillis = age.Milliseconds()
				break
			}
		}
	}
	return nodes, err
}

// Leading reports whether this agent leads.
func (l *Loop) Leading() bool { return l.leading() != nil }

// Owns returns an error if a lane, or one of some GPUs, is known to belong to another node than
// this one, which is given by its name or its ID in Nomad. An agent that does not lead knows no
// owners, and acts on nothing that it hears.
func (l *Loop) Owns(ctx context.Context, node string, lane gang.LaneID, uuids []string) error {
	whose, err := askAs(ctx, l, (*term).expectNode, func(v coordinator.View) string { return v.NotOwned(node, lane, uuids) })
	switch {
	case errors.Is(err, gang.ErrNotLeading):
		return nil
	case err != nil:
		return err
	case whose != "":
		return errors.New(whose)
	}
	return nil
}
