// Package msg defines the inputs and actions of the leader's state machine, so that the coordinator's packages and
// the leader's I/O loop can share them.
package msg

import (
	"time"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/coordinator/outcomes"
	"github.com/gangd/gangd/internal/coordinator/pools"
	"github.com/gangd/gangd/internal/coordinator/timings"
	"github.com/gangd/gangd/internal/coordinator/userids"
	"github.com/gangd/gangd/internal/coordinator/warmups"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/forecast"
)

// Input is an event or request that the core handles.
type Input interface{ input() }

// Action is a side effect, to be performed once all earlier writes are durable.
type Action interface{ action() }

// Effects is the output of one step of the state machine. The batches are committed in order, and then the actions
// are performed in order.
type Effects struct {
	Batches []gang.Batch
	Actions []Action
}

// Run names one attempt of a gang.
type Run struct {
	Gang    gang.ID
	Attempt int
}

// Restored is the first input of a term. It holds all the records in Consul.
type Restored struct {
	Gangs       []*gang.Record
	Specs       map[gang.ID]*gang.Spec
	Lanes       []*gang.Lane
	Accounts    []*gang.Account
	Months      []*ledger.Month
	Capacity    []*ledger.Capacity
	Windows     []*gang.Window
	Quarantines []*gang.Quarantine
	Tokens      []*auth.Record
	Timings     []*timings.Record
	UserIDs     []*userids.Record
	Checks      []*check.Record
	Pools       []*pools.Record
	Outcomes    []*outcomes.Record
	// Damaged are the sorted IDs of damaged gangs. Their records remain in the store, so the IDs cannot be reused.
	Damaged []gang.ID
}

// Tick advances time. It is sent several times a second.
type Tick struct{}

// Changed notifies watchers that a gang's status has changed.
type Changed struct{ ID gang.ID }

// Fault is an internal error, which the leader logs and counts.
type Fault struct{ Err error }

// Log is a log message for operators.
type Log struct {
	Text string
	Args []any
}

// Forecasted delivers the result of a ForecastJob.
type Forecasted struct {
	Result *forecast.Result
	At     time.Time
	Covers EngineVersion
	// Moved lists the gangs whose expected start differs significantly from the previous forecast.
	Moved []gang.ID
}

// EngineVersion identifies a state of the engine within a term.
type EngineVersion struct {
	// Decisions counts the engine's decisions. Joins counts the times that a gang became eligible and did not start
	// immediately.
	Decisions, Joins uint64
}

// SubmitWarmups submits warm-up gangs in the same way as a user's submission, so that their template is read and
// their model versions are pinned. That may produce a SubmitRequest. The response is WarmupsSubmitted, which comes
// after it.
type SubmitWarmups warmups.Request

// WarmupsSubmitted is the response to SubmitWarmups. Model is the gangs' Spec.Model.
type WarmupsSubmitted struct {
	Model string
	Err   error
}

func (Forecasted) input()       {}
func (Restored) input()         {}
func (Tick) input()             {}
func (WarmupsSubmitted) input() {}
func (Changed) action()         {}
func (Fault) action()           {}
func (Log) action()             {}
func (SubmitWarmups) action()   {}
