package simtest

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/sim/soak"
)

// storedUsage returns the usage by tenant and submitter that a new leader would report once no lane is left, and each
// tenant's account.
func (w *world) storedUsage() (report ganginfo.UsageReport, accounts map[string]int64) {
	var records []recovery.KV
	for _, key := range slices.Sorted(maps.Keys(w.store.pairs)) {
		name := strings.TrimPrefix(key, prefix)
		if strings.HasPrefix(name, "ledger/") || strings.HasPrefix(name, "charges") || strings.HasPrefix(name, ledger.CapacityPrefix) {
			records = append(records, recovery.KV{Key: name, Value: w.store.pairs[key].Value})
		}
	}
	found, err := recovery.Reconcile(records, w.now)
	w.must(err)
	if len(found.Damages) > 0 {
		w.failf("the ledger has damaged records: %v", found.Damages)
	}
	restored := ledger.New(new(writeset.Set), time.Hour)
	restored.Restore(found.Accounts, found.Months)
	restored.RestoreCapacity(found.Capacity, w.now, 0)
	report, err = restored.Snapshot(w.now, nil).Report(ganginfo.UsageQuery{ByTenant: true, BySubmitter: true})
	w.must(err)
	return report, restored.Totals()
}

// finalRecords returns the records of all gangs, whether they are in Consul or in the archive.
func (w *world) finalRecords() (records []*gang.Record) {
	for _, key := range slices.Sorted(maps.Keys(w.store.pairs)) {
		if name := strings.TrimPrefix(key, prefix); strings.HasPrefix(name, "gangs/") {
			r, err := gang.DecodeRecord(name, w.store.pairs[key].Value)
			w.must(err)
			records = append(records, r)
		}
	}
	for id, g := range w.blobs.latest {
		if w.ended[id] != "" && w.store.value(prefix+gang.RecordKey(id)) == nil {
			records = append(records, &g.Record)
			w.counts["archived"]++
		}
	}
	return records
}

// checkUsage checks that the usage report, the accounts and the gangs' records agree.
func (w *world) checkUsage() {
	report, accounts := w.storedUsage()
	reported := make(map[string]int64)
	for _, row := range report.Rows {
		if row.Period == ganginfo.UndatedPeriod {
			w.failf("the account of %s differs from its monthly records by %d", row.Tenant, row.GPUMillis)
		}
		reported[row.Tenant] += row.GPUMillis
	}
	used := make(map[string]int64)
	for _, r := range w.finalRecords() {
		used[r.Tenant] += r.GPUMillis
	}
	for tenant := range used {
		if accounts[tenant] != reported[tenant] || accounts[tenant] != used[tenant] {
			w.failf("tenants were charged the GPU-milliseconds %v; the report has %v, and their gangs used %v", accounts, reported, used)
		}
	}
}

// checkSplit checks each gang's row of the report, which it has because each gang has its own submitter.
func (w *world) checkSplit(report ganginfo.UsageReport) {
	rows := make(map[string]ganginfo.UsageRow)
	for _, row := range report.Rows {
		rows[row.User] = row
		if row.WorkMillis+row.LoadingMillis != row.GPUMillis {
			w.failf("the work and the loading of %+v do not add up", row)
		}
	}
	for _, r := range w.finalRecords() {
		submitted := w.users.gangs[r.ID]
		if submitted == nil {
			continue
		}
		row := rows[submitted.spec.User]
		if row.GPUMillis != r.GPUMillis {
			w.failf("gang %s used %d GPU-milliseconds, but its submitter has %+v", r.ID, r.GPUMillis, row)
		}
		// Without checkpoints, only the attempt that succeeded is useful. Members of a wider gang may leave early.
		if last := r.EndedAttempt(); r.State == gang.Succeeded && submitted.spec.Checkpoint == nil && len(last.Members) == 1 {
			if want := int64(r.Size()) * (last.Ended - last.Started); row.WorkMillis-row.LostMillis != want {
				w.failf("gang %s ran for %d GPU-milliseconds in its last attempt, but its submitter has %+v", r.ID, want, row)
			}
			w.counts["exact losses"] += min(1, int(row.LostMillis))
		}
	}
}

// injectUsageFault injects a fault that neither damages a record nor changes the number of nodes.
func (w *world) injectUsageFault() {
	n := w.nodes[w.rng.IntN(len(w.nodes))]
	switch w.rng.IntN(8) {
	case 0, 1:
		if t := w.leader(); t != nil {
			t.agent.crash()
		}
	case 2:
		w.stopAgents(w.between(time.Second, 8*time.Minute))
	case 3:
		n.crash(w.between(time.Second, 40*time.Second))
	case 4:
		w.failGPU(n)
	case 5:
		w.makeNodeUnavailable(n)
	default:
		w.killProcess()
	}
}

// simulateUsage runs gangs under faults, and then takes one node out of service and another out of the cluster.
func (w *world) simulateUsage() {
	const absence = time.Minute
	w.faultRates.restores = false
	w.users.extraSteps = 50 // faults then hit most gangs while they run
	for range 12 {
		w.runFor(w.between(0, 2*time.Second))
		w.users.submit()
		w.runFor(w.between(0, 2*time.Second))
		w.injectUsageFault()
	}
	w.stopFaults()
	w.runUntilIdle(2 * time.Hour)
	w.runFor(10 * time.Minute) // every fault has ended by then
	before, _ := w.storedUsage()
	for _, absent := range []bool{true, false} {
		w.nodes[0].outsidePool = absent
		w.nodes[0].emitChange()
		w.nodes[1].ineligible = absent
		w.nodes[1].emitChange()
		w.runFor(absence)
	}
	w.checkEnds()
	report, _ := w.storedUsage()
	w.checkSplit(report)

	// The leader samples the nodes, so it may notice each of their changes a little late.
	const tolerance = 2 * gpusPerNode * 1500
	absentMillis := gpusPerNode * absence.Milliseconds()
	capacity := int64(len(w.nodes)*gpusPerNode)*w.now.Sub(report.CapacityFrom).Milliseconds() - absentMillis
	unused := sumUnused(report)
	parts := unused.IdleMillis + unused.UnavailableMillis
	for _, row := range report.Rows {
		parts += row.WorkMillis + row.LoadingMillis
	}
	if max(parts-capacity, capacity-parts) > tolerance {
		w.failf("the parts add up to %d GPU-milliseconds, but the capacity is %d", parts, capacity)
	}
	if added := unused.UnavailableMillis - sumUnused(before).UnavailableMillis; added < absentMillis-tolerance {
		w.failf("an ineligible node added %d unavailable GPU-milliseconds, want %d", added, absentMillis)
	}
}

func sumUnused(report ganginfo.UsageReport) (sum ganginfo.UnusedRow) {
	for _, row := range report.Unused {
		sum.IdleMillis += row.IdleMillis
		sum.UnavailableMillis += row.UnavailableMillis
	}
	return sum
}

// Across failovers and outages, the report equals the ledger, each loss is recorded once, and the parts add up to the
// GPU time of the nodes.
func TestUsage_AddsUpToTheCapacity(t *testing.T) {
	simulate := func(w *world) string { return w.catchViolation(w.simulateUsage) }
	if *seedFlag != 0 {
		replaySeed(t, simulate)
		return
	}
	exactLosses := 0
	for seed := range soak.Seeds(t, 6) {
		w := newWorld(seed, mutation{})
		if violated := simulate(w); violated != "" {
			t.Fatalf("%s\nreproduce it with -drill.seed=%d", violated, seed)
		}
		exactLosses += w.counts["exact losses"]
	}
	t.Logf("the lost time of %d gangs was checked exactly", exactLosses)
}
