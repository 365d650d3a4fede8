package config

import (
	"cmp"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/gang"
)

// storageRates are the bandwidths at which a simulated gang's checkpoints move, in Mbit/s.
type storageRates struct{ diskMbit, storeMbit int }

var defaultStorageRates = storageRates{diskMbit: 24_000, storeMbit: 4_000}

func (r *scenarioReader) checkpoints(b *hcl.Block) {
	r.read(b.Body, []attribute{
		{name: "disk_mbit", set: intBetween(&r.storage.diskMbit, minBandwidthMbit, maxBandwidthMbit), def: "24000",
			doc: "The bandwidth at which a gang writes to and reads from its nodes' disks, all members together, in Mbit/s."},
		{name: "store_mbit", set: intBetween(&r.storage.storeMbit, minBandwidthMbit, maxBandwidthMbit), def: "4000",
			doc: "The bandwidth at which a gang uploads to and downloads from the blob store, in Mbit/s."},
	})
}

// applyCheckpointSizes derives the times that an agent would measure for gangs with a checkpoint_size.
func (r *scenarioReader) applyCheckpointSizes() {
	for i := range r.scenario.Gangs {
		g := &r.scenario.Gangs[i]
		mib := r.checkpointMiB[g.Line]
		if mib == 0 {
			continue
		}
		disk := transferTime(mib, r.storage.diskMbit)
		g.Upload = transferTime(mib, r.storage.storeMbit)
		c := *g.Spec.Checkpoint
		c.Cost += disk
		c.Restore += disk
		c.Every = max(cmp.Or(c.Every, gang.SaveInterval(c.Cost)), g.Upload) // a periodic save waits for the previous upload
		g.Spec = new(*g.Spec)                                               // copy the spec, which the gangs of a block share
		g.Spec.Checkpoint = &c
	}
}

// transferTime returns the time to move mib MiB at mbit Mbit/s, rounded to milliseconds. It is at least one millisecond.
func transferTime(mib, mbit int) time.Duration {
	const mbitPerMiB = 8.388608
	d := time.Duration(float64(mib) * mbitPerMiB / float64(mbit) * float64(time.Second))
	return max(d.Round(time.Millisecond), time.Millisecond)
}
