package scheduler

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preload"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// restoredEngine returns an engine restored from e's snapshot, after a round trip through JSON.
func restoredEngine(t interface{ Fatal(...any) }, e *Engine, cfg Config) *Engine {
	text, err := json.Marshal(e.Snapshot())
	if err != nil {
		t.Fatal(err)
	}
	var s Snapshot
	if err := json.Unmarshal(text, &s); err != nil {
		t.Fatal(err)
	}
	twin, err := Restore(cfg, s)
	if err != nil {
		t.Fatal(err)
	}
	return twin
}

// Restored creates a twin from a snapshot. From then on, both engines get the same events.
func (fz *fuzzer) Restored(t *rapid.T) {
	fz.checkTwinState(t)
	fz.twin = restoredEngine(t, fz.e, fz.cfg)
	fz.checkTwinState(t)
	must(t, fz.apply(t, Tick{}))
}

// checkTwinState checks that the engine's incrementally maintained state equals that of its restored twin.
func (fz *fuzzer) checkTwinState(t *rapid.T) {
	if fz.twin == nil {
		return
	}
	one, err := json.Marshal(fz.e.Snapshot())
	other, again := json.Marshal(fz.twin.Snapshot())
	if err != nil || again != nil {
		t.Fatal(err, again)
	}
	if !bytes.Equal(one, other) {
		t.Fatalf("the engine's snapshot is %s\nthe restored engine's is %s\n%s", one, other, fz.history())
	}
}

// checkTwinDecisions checks that the restored twin makes the same decisions as the engine.
func (fz *fuzzer) checkTwinDecisions(t *rapid.T, ev Event, decisions []Decision, refused error) {
	if fz.twin == nil {
		return
	}
	again, refusedAgain := fz.twin.Apply(ev, fz.now)
	one := fmt.Sprintf("%+v %v", decisions, refused)
	other := fmt.Sprintf("%+v %v", again, refusedAgain)
	if one != other {
		t.Fatalf("the engine decided %s\nthe restored engine decided %s\n%s", one, other, fz.history())
	}
}

// Each field is either kept in the snapshot, derived from fields that are, or transient while an event is applied. A
// new or renamed field must be classified here.
func TestSnapshot_CoversEveryField(t *testing.T) {
	const kept, derived, transient = "kept", "derived", "transient"
	fields := map[reflect.Type]map[string]string{
		reflect.TypeFor[Engine](): {kept: "state preloader", derived: "waits"},
		reflect.TypeFor[state.Engine](): {
			kept: "now cluster calendar ledger pools tiers models queue runs plans windows Counts", derived: "config hasQuotas quotaHolds placer selector shapes cache", transient: "step",
		},
		reflect.TypeFor[shape.Models]():            {kept: "learned learnedWakes", derived: "policy opening configured anyLoad"},
		reflect.TypeFor[state.Queue]():             {kept: "byID", derived: "shapes backoff displaced uploading reserved skippedLoad orgHeads unresolved", transient: "lastOrderingID"},
		reflect.TypeFor[state.RunTable]():          {kept: "byID seats byEnd", derived: "cluster calendar shapes byNode byTenant elastic", transient: "preempted"},
		reflect.TypeFor[preload.Preloader]():       {kept: "requests sweep", derived: "engine omitted"},
		reflect.TypeFor[state.PlanTable]():         {kept: "all preemptions"},
		reflect.TypeFor[state.Maintenance]():       {kept: "planned closed", derived: "cluster calendar nextChange tenants"},
		reflect.TypeFor[reservation.Reservation](): {kept: "Owner Resizing From Until Start Holds", derived: "Need Idle index"},
		reflect.TypeFor[state.Tier]():              {kept: "Tier credit blockedFor peaks head stickyHead", derived: "index quotaHolds tenantLines shapeClasses queuedGangs runningGPUs groups"},
		reflect.TypeFor[state.TenantLine]():        {derived: "tenant Queue deadlines requestedGPUs", transient: "cursorOwner"},
		reflect.TypeFor[fairshare.Account]():       {kept: "Tenant Past debt", derived: "Waiting Running Planned Backfilled Surcharge guarantee bias parent group"},
		reflect.TypeFor[fairshare.Ledger]():        {kept: "tenants accounted", derived: "unconfigured organizations halfLife capacity guaranteed"},
		reflect.TypeFor[state.ShapeClass]():        {derived: "shape tier Queue subqueues requestedGPUs sharedReason"},
		reflect.TypeFor[state.Subqueue]():          {derived: "class tenant Queue requestedGPUs tenantReason", transient: "skippedBy minSkippedRunTime"},
		reflect.TypeFor[shape.Shape]():             {kept: "key loadMatters warmup sizes model lane", derived: "load read wake speed queued users"},
		reflect.TypeFor[placement.Size]():          {kept: "Request Slower"},
		reflect.TypeFor[placement.Request]():       {kept: "Members PerNode Spare GPU MemoryMiB Need Require Narrowest Warm Parked Within Home Avoid Segment NoSpot Missing"},
		reflect.TypeFor[state.Pending](): {
			kept: "Gang shape estimate reviewedAt draining displaced arrived expectedStart timeAsHead orgHeadSince overtakenByGPUs reservation promise pricedAt skippedLoadAt plan wait", derived: "tier tenant sizes subqueue minRunTime", transient: "takenBy",
		},
		reflect.TypeFor[state.Run](): {
			kept:    "id seq attempt spec shape place size gpu began ready handover unconfirmed cold done saved estimate rate reportsSaves end slice lost saveCost uploadTime download unsavedAfter estimateFromProgress loan displaced disfavor backfilled overtook stop plan",
			derived: "tier tenant seats heldSeats heapIndex protection",
		},
		reflect.TypeFor[state.Seat]():       {kept: "run Holding surcharge"},
		reflect.TypeFor[state.Plan]():       {kept: "owner resizes phase loan target victims createdAt graceEnd tenant addedGPUs", derived: "holds"},
		reflect.TypeFor[placement.Result](): {kept: "Members Size GPU Warm End"},
	}
	for typ, classes := range fields {
		names := strings.Fields(classes[kept] + " " + classes[derived] + " " + classes[transient])
		for i := range typ.NumField() {
			name := typ.Field(i).Name
			at := -1
			for k := range names {
				if strings.EqualFold(names[k], name) {
					at = k
				}
			}
			if at < 0 {
				t.Errorf("%s.%s is not classified as kept, derived or transient", typ.Name(), name)
				continue
			}
			names = append(names[:at], names[at+1:]...)
		}
		if len(names) > 0 {
			t.Errorf("%s has no fields %v", typ.Name(), names)
		}
	}
}

// A wait code reflects the current cluster, whatever took the capacity, including an Occupy event. An engine that was
// restored in between reports the same.
func TestWaitCodes_ReflectTheCurrentCluster(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	another := testNode()
	another.ID = "m"
	held := func(member int, node string, gpus ...int) Occupy {
		return Occupy{Seat: Seat{ID: "other", Attempt: 1, Member: member}, Place: gang.Member{Node: node, GPUs: gpus}}
	}
	e := newTestEngine(t, now, NodeSet{another}, held(0, "n", 0), held(1, "m", 0), Submit{testGang("wide", 1, 8)})
	if code, _, _, _ := e.Explainer(now).Explain("wide"); code != client.WaitFragmented {
		t.Fatalf("on two nodes with 7 free GPUs each, the wait code is %s, want fragmented", code)
	}
	twin := restoredEngine(t, e, e.state.Config)
	for _, ev := range []Event{held(2, "n", 1, 2, 3, 4), held(3, "m", 1, 2, 3, 4)} {
		one, _ := e.Apply(ev, now)
		other, _ := twin.Apply(ev, now)
		if fmt.Sprint(one) != fmt.Sprint(other) {
			t.Errorf("the engine decided %+v, but the restored engine decided %+v", one, other)
		}
	}
	if code, reason, _, _ := e.Explainer(now).Explain("wide"); code != client.WaitCapacity {
		t.Errorf("the wait code is %s (%s), want capacity", code, reason)
	}
}
