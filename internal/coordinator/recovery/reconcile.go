// Package recovery decodes the stored records for a new leader, and repairs or skips damaged ones.
package recovery

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/outcomes"
	"github.com/gangd/gangd/internal/coordinator/pools"
	"github.com/gangd/gangd/internal/coordinator/timings"
	"github.com/gangd/gangd/internal/coordinator/userids"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

// KV is a stored record. Its key is relative to gangd's prefix.
type KV struct {
	Key   string
	Value []byte
	// Read is the result of ReadAhead. If it is set, Value may be omitted.
	Read any
}

// Inheritance is the state that a new leader recovers from the store.
type Inheritance struct {
	msg.Restored
	// Repairs make the records consistent and current. They must be written before anything else.
	Repairs []gang.Change
	Damages []Damage
}

// Damage is a record that recovery skips.
type Damage struct {
	Key    string
	Err    error
	Remedy string // what recovery has done about it, or what an operator can do
}

// Prefixes returns the key prefixes of all records that a new leader reads.
func Prefixes() []string {
	return []string{partialPrefix, "gangs/", "specs/", "lanes/", "ledger/", ledger.MonthPrefix, ledger.SubmitterMonthPrefix,
		ledger.CapacityPrefix, "maintenance/", "quarantine/", "tokens/", timings.Prefix, pools.Prefix, userids.Prefix, check.RecordPrefix, outcomes.Prefix}
}

// Damages returns the damaged records.
func Damages(records []KV) ([]Damage, error) {
	found, err := Reconcile(records, time.Time{})
	return found.Damages, err
}

// Inherit is Reconcile with the repairs packed into transactions, which must precede the core's first writes.
func Inherit(records []KV, now time.Time) (found msg.Restored, repairs []gang.Batch, err error) {
	all, err := Reconcile(records, now)
	return all.Restored, writeset.Pack(all.Repairs), err
}

// Reconcile decodes, repairs and upgrades the records. It skips a damaged record, so that only that record's gang is
// affected. It fails with gang.ErrNewerSchema if a record has a later schema, because the leader would otherwise act
// on partial state.
func Reconcile(kvs []KV, now time.Time) (Inheritance, error) {
	out := Inheritance{Restored: msg.Restored{Specs: make(map[gang.ID]*gang.Spec)}}
	kvs, out.Repairs = rollBack(kvs)
	for _, kv := range kvs {
		value, err := decode(kv)
		if errors.Is(err, gang.ErrNewerSchema) {
			return Inheritance{}, err
		}
		if err != nil {
			out.skipDamaged(kv, err)
			continue
		}
		out.add(kv.Key, value)
	}
	out.checkSpecs()
	out.listDamagedGangs()
	out.checkLanes()
	damaged := make(map[string]*Damage) // keyed by Consul key
	for i := range out.Damages {
		damaged[out.Damages[i].Key] = &out.Damages[i]
	}
	owners := out.gpuOwners()
	for _, g := range out.Gangs {
		out.repair(g, damaged, owners)
	}
	out.upgrade(now)
	return out, nil
}

// ReadAhead decodes a record on a follower, to shorten a failover. It returns nil on an error, which Reconcile reports.
func ReadAhead(key string, value []byte) any {
	out, err := decode(KV{Key: key, Value: value})
	if err != nil {
		return nil
	}
	return out
}

func decode(kv KV) (any, error) {
	if kv.Read != nil {
		return kv.Read, nil
	}
	kind, _, _ := strings.Cut(kv.Key, "/")
	switch kind {
	case "gangs":
		return gang.DecodeRecord(kv.Key, kv.Value)
	case "specs":
		return gang.DecodeSpec(kv.Key, kv.Value)
	case "submitting":
		return decodePartial(kv)
	case "ledger":
		return gang.DecodeAccount(kv.Key, kv.Value)
	case "charges", "charges-by":
		return ledger.DecodeMonth(kv.Key, kv.Value)
	case "capacity":
		return ledger.DecodeCapacity(kv.Key, kv.Value)
	case "maintenance":
		return gang.DecodeWindow(kv.Key, kv.Value)
	case "quarantine":
		return gang.DecodeQuarantine(kv.Key, kv.Value)
	case "timings":
		return timings.Decode(kv.Key, kv.Value)
	case "rollout-gangs":
		return outcomes.Decode(kv.Key, kv.Value)
	case "pools":
		return pools.Decode(kv.Key, kv.Value)
	case "checks":
		return check.DecodeRecord(kv.Key, kv.Value)
	case "userids":
		return userids.Decode(kv.Key, kv.Value)
	case "tokens":
		return auth.Decode(kv.Key, kv.Value)
	default:
		return gang.DecodeLane(kv.Key, kv.Value)
	}
}

func (h *Inheritance) add(key string, value any) {
	switch v := value.(type) {
	case *gang.Record:
		h.Gangs = append(h.Gangs, v)
	case *gang.Spec:
		h.Specs[gang.ID(strings.TrimPrefix(key, "specs/"))] = v
	case *gang.Account:
		h.Accounts = append(h.Accounts, v)
	case *ledger.Month:
		h.Months = append(h.Months, v)
	case *ledger.Capacity:
		h.Capacity = append(h.Capacity, v)
	case *gang.Window:
		h.Windows = append(h.Windows, v)
	case *gang.Quarantine:
		h.Quarantines = append(h.Quarantines, v)
	case *auth.Record:
		h.Tokens = append(h.Tokens, v)
	case *timings.Record:
		h.Timings = append(h.Timings, v)
	case *check.Record:
		h.Checks = append(h.Checks, v)
	case *userids.Record:
		h.UserIDs = append(h.UserIDs, v)
	case *outcomes.Record:
		h.Outcomes = append(h.Outcomes, v)
	case *pools.Record:
		h.Pools = append(h.Pools, v)
	case *gang.Lane:
		h.Lanes = append(h.Lanes, v)
	}
}

// skipDamaged reports a damaged record, which stays in Consul unchanged.
//
// A lane without a record holds no GPUs in the engine. If a gang names the lane, repair rebuilds the record. Even
// otherwise, its GPUs are never shared with another gang:
//
//   - Its keeper is refused, or its lease expires.
//   - Its job is purged as a stray, and Nomad reserves the GPUs until the allocation ends.
//   - No runner starts on a GPU that has another runner's processes or memory. A lane that opens there
//     too early therefore waits or fails.
func (h *Inheritance) skipDamaged(kv KV, err error) {
	remedy := "repair the record before the next failover, or delete it to discard its contents"
	if kind, id, _ := strings.Cut(kv.Key, "/"); kind == "gangs" || kind == "specs" {
		remedy = fmt.Sprintf("repair the record before the next failover, or delete gangs/%s and specs/%[1]s and resubmit the gang", id)
	}
	h.Damages = append(h.Damages, Damage{kv.Key, fmt.Errorf("%w: its %d bytes begin with %.100q", err, len(kv.Value), kv.Value), remedy})
}

// checkSpecs skips the gangs that cannot start because their specification is missing or damaged. Their lanes are
// closed, like those of any unknown gang.
func (h *Inheritance) checkSpecs() {
	var kept []*gang.Record
	for _, g := range h.Gangs {
		switch g.State {
		case gang.Queued, gang.Reserved, gang.Launching, gang.Preempting, gang.Recovering:
			if h.Specs[g.ID] == nil {
				h.Damages = append(h.Damages, Damage{gang.RecordKey(g.ID), fmt.Errorf("the gang is %s, but %s is missing or corrupt", g.State, gang.SpecKey(g.ID)),
					"repair the specification before the next failover, or delete both records and resubmit the gang"})
				continue
			}
		}
		kept = append(kept, g)
	}
	h.Gangs = kept
}

// listDamagedGangs lists the gangs that have records but were not restored. Their IDs must stay reserved, because a
// video's gang would be resubmitted under the same ID.
func (h *Inheritance) listDamagedGangs() {
	ids := make(map[gang.ID]bool, len(h.Specs))
	for id := range h.Specs {
		ids[id] = true
	}
	for _, d := range h.Damages {
		if kind, id, _ := strings.Cut(d.Key, "/"); kind == "gangs" || kind == "specs" {
			ids[gang.ID(id)] = true
		}
	}
	for _, g := range h.Gangs {
		delete(ids, g.ID)
	}
	h.Damaged = slices.Sorted(maps.Keys(ids))
}

// checkLanes marks a running gang's lanes as damaged if none has a record. The gang would otherwise never end.
func (h *Inheritance) checkLanes() {
	known := make(map[string]bool)
	for _, l := range h.Lanes {
		known[gang.LaneKey(l.Node, l.ID)] = true
	}
	for _, d := range h.Damages {
		known[d.Key] = true
	}
	for _, g := range h.Gangs {
		hasRecord := func(m gang.Member) bool { return known[gang.LaneKey(m.Node, m.Lane)] }
		if g.State != gang.Running || slices.ContainsFunc(g.Members, hasRecord) {
			continue
		}
		for _, m := range g.Members {
			h.Damages = append(h.Damages, Damage{Key: gang.LaneKey(m.Node, m.Lane), Err: fmt.Errorf("missing lane record for running gang %s", g.ID)})
		}
	}
}

type gpu struct {
	node  string
	index int
}

// gpuOwners assigns each GPU that no lane record claims to the gang that was placed on it last. Earlier gangs may
// still list the GPU, but have left it, because a member that is done releases its GPUs before its gang ends.
func (h *Inheritance) gpuOwners() map[gpu]*gang.Record {
	owners := make(map[gpu]*gang.Record)
	if len(h.Damages) == 0 {
		return owners // only repairs need the owners
	}
	for _, g := range h.Gangs {
		if !g.State.Placed() {
			continue
		}
		for _, m := range g.Members {
			for _, i := range m.GPUs {
				if last := owners[gpu{m.Node, i}]; last == nil || placedBefore(last, g) {
					owners[gpu{m.Node, i}] = g
				}
			}
		}
	}
	for _, l := range h.Lanes {
		if l.Gang == "" || l.State == gang.LaneClosed {
			continue
		}
		for _, i := range l.GPUs {
			delete(owners, gpu{l.Node, i})
		}
	}
	return owners
}

// placedBefore reports whether g was placed before other. It compares terms first, because the clocks of two leaders
// may differ.
func placedBefore(g, other *gang.Record) bool {
	return g.Fence.Before(other.Fence) || g.Fence == other.Fence && g.Times.Decided < other.Times.Decided
}

// repair rebuilds a gang's damaged lanes in the state lost. Such lanes run nothing, their jobs are purged, and their
// GPUs are held until the lease expires. A launching or running gang is requeued, because the state of those members
// is unknown. The gang's record is written before those of its lanes.
func (h *Inheritance) repair(g *gang.Record, damaged map[string]*Damage, owners map[gpu]*gang.Record) {
	var rebuilt []gang.Change
	for i, m := range g.Members {
		key := gang.LaneKey(m.Node, m.Lane)
		reassigned := func(index int) bool { return owners[gpu{m.Node, index}] != g }
		if damaged[key] == nil || slices.ContainsFunc(m.GPUs, reassigned) {
			continue
		}
		damaged[key].Remedy = fmt.Sprintf("the lane is marked lost and its record is rebuilt from gang %s", g.ID)
		l := &gang.Lane{
			Version: gang.SchemaVersion, ID: m.Lane, State: gang.LaneLost, Node: m.Node, GPUs: m.GPUs, Template: g.Template,
			Gang: g.ID, Attempt: g.Attempt, Member: i, Fence: g.Fence, Job: gang.LaneJobID(g.Template, m.Node, m.Lane),
			Allocation: lanes.UnknownAllocation, Why: "lane record in Consul was corrupt",
		}
		h.Lanes = append(h.Lanes, l)
		rebuilt = append(rebuilt, gang.Change{Key: key, Value: gang.Encode(l)})
	}
	if len(rebuilt) == 0 {
		return
	}
	if g.State == gang.Launching || g.State == gang.Running {
		g.State = gang.Preempting
		g.Why = "one of its lane records in Consul was corrupt"
		if h.Specs[g.ID] == nil { // the gang cannot run again
			g.State = gang.Stopping
			g.Target = gang.Failed
			g.Why += ", and its specification is missing"
		}
		h.Repairs = append(h.Repairs, gang.Change{Key: gang.RecordKey(g.ID), Value: gang.Encode(g)})
	}
	h.Repairs = append(h.Repairs, rebuilt...)
}
