package machine

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// outbox collects the actions of one event, and keeps the reports that gangd must not miss.
type outbox struct {
	actions []Action
	// retained holds the reports that are replayed after each reconnect, until the lane accepts another gang.
	retained []*linkpb.KeeperReport
}

func (o *outbox) do(a Action) { o.actions = append(o.actions, a) }

// take returns and clears the collected actions.
func (o *outbox) take() []Action {
	actions := o.actions
	o.actions = nil
	return actions
}

// send sends a report once. The report is lost if the stream fails.
func (o *outbox) send(r *linkpb.KeeperReport) { o.do(Report{r}) }

// sendReliably sends a report now, and again after each reconnect.
func (o *outbox) sendReliably(r *linkpb.KeeperReport) {
	o.retain(r)
	o.send(r)
}

func (o *outbox) retain(r *linkpb.KeeperReport) { o.retained = append(o.retained, r) }

func (o *outbox) replay() []*linkpb.KeeperReport { return slices.Clone(o.retained) }

func (o *outbox) resend() {
	for _, r := range o.retained {
		o.send(r)
	}
}

func (o *outbox) clearRetained() { o.retained = nil }

// retainsSuccess reports whether the lane's latest run has succeeded.
func (o *outbox) retainsSuccess() bool {
	return slices.ContainsFunc(o.retained, func(r *linkpb.KeeperReport) bool {
		return r.GetEnded().GetOutcome() == linkpb.Outcome_OUTCOME_SUCCEEDED
	})
}

// refuse responds to an order that is not executed.
//
// Orders about checkpoints and preloads get no response. gangd interprets a refusal to mean that the lane does not
// run the gang, although its ranks may just be finishing. gangd abandons a checkpoint that does not arrive.
func (o *outbox) refuse(order *linkpb.KeeperOrder, reason string) {
	var subject attemptRef = (*linkpb.RunRef)(nil)
	switch order := order.Order.(type) {
	case *linkpb.KeeperOrder_Save, *linkpb.KeeperOrder_Commit, *linkpb.KeeperOrder_Preload:
		return
	case *linkpb.KeeperOrder_Run:
		subject = order.Run
	case *linkpb.KeeperOrder_Cancel:
		subject = order.Cancel
	case *linkpb.KeeperOrder_Switch:
		subject = order.Switch.GetRun()
	case *linkpb.KeeperOrder_Yield:
		subject = order.Yield
	}
	refused := &linkpb.OrderRefused{Gang: subject.GetGang(), Attempt: subject.GetAttempt(), Reason: Clip(reason, MaxMessageBytes)}
	o.send(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Refused{Refused: refused}})
}

func (o *outbox) emit(format string, args ...any) {
	o.do(EmitTaskEvent{Message: Clip(fmt.Sprintf(format, args...), MaxMessageBytes)})
}

// emitIdle adds a task event after which the lane runs no gang.
func (o *outbox) emitIdle(kind TaskEventKind, format string, args ...any) {
	const suffix = "; the lane is idle"
	message := Clip(fmt.Sprintf(format, args...), MaxMessageBytes-len(suffix))
	o.do(EmitTaskEvent{Message: message + suffix, Kind: kind})
}

func describeOwner(run *linkpb.Run) string {
	return fmt.Sprintf(" for tenant %s in tier %s", run.GetTenant(), run.GetTier())
}
