package coordinator

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/gang"
)

// widestGang adds a gang of gang.MaxGPUs members.
func widestGang(c *Core, name string, now time.Time) *gangs.Gang {
	spec := simSpec(gang.MaxGPUs, 1)
	spec.Name = name
	rec := gangs.New(spec, c.gangs.NextSeq(now), now).Record()
	rec.PerNode = 1
	for i := range gang.MaxGPUs {
		lane := gang.SealKey("").Installation().LaneID(rec.ID, rec.Fence, 1, i)
		rec.Members = append(rec.Members, gang.Member{Node: fmt.Sprintf("%036d", i), GPUs: []int{0}, Lane: lane})
	}
	return c.gangs.Restore(&rec, &spec)
}

// A leader can die after any transaction, so each must leave the records consistent.
func TestCharges_OfWideGangsAreAtomic(t *testing.T) {
	c := NewCore(Config{Rules: worldRules})
	now := time.Unix(1_800_000_000, 0)
	gangs := []*gangs.Gang{widestGang(c, "a", now), widestGang(c, "b", now), widestGang(c, "c", now)}
	const lanesEach = 60
	out := c.step.Run(now, func() {
		for i := range lanesEach {
			for _, g := range gangs {
				c.gangs.BackOff(g, time.Time{}) // an unrelated write of the gang
				m := g.Members()[i]
				c.lanes.Restore(gang.Lane{ // a closed lane is charged at once
					ID: m.Lane, State: gang.LaneClosed, Node: m.Node, GPUs: m.GPUs, Why: strings.Repeat("x", maxWhy),
					Gang: g.ID(), Member: i, Tenant: g.Tenant(), Held: gang.Millis(now.Add(-time.Second)),
				})
			}
		}
	})
	millis, totals := make(map[string]int64), make(map[string]int64)
	for i, batch := range out.Batches {
		for _, change := range batch {
			var stored struct {
				GPUMillis int64   `json:"gpu_ms"`
				ByDay     []int64 `json:"gpu_ms_by_day"`
				Charged   bool    `json:"charged"`
			}
			if err := json.Unmarshal(change.Value, &stored); err != nil {
				t.Fatal(err)
			}
			for _, day := range stored.ByDay {
				stored.GPUMillis += day
			}
			if stored.Charged {
				stored.GPUMillis = 1000
			}
			kind, _, _ := strings.Cut(change.Key, "/")
			totals[kind] += stored.GPUMillis - millis[change.Key]
			millis[change.Key] = stored.GPUMillis
		}
		if totals["gangs"] != totals["lanes"] || totals["ledger"] != totals["lanes"] || totals["charges"] != totals["lanes"] {
			t.Fatalf("GPU milliseconds after transaction %d: %v", i, totals)
		}
	}
	if want := int64(len(gangs) * lanesEach * 1000); totals["ledger"] != want {
		t.Errorf("charged %d, want %d", totals["ledger"], want)
	}
}
