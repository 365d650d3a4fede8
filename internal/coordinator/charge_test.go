package coordinator

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// widestGang adds a gang of gang.MaxGPUs members whose lanes have been held for a second.
func widestGang(c *Core, name string) *entry {
	spec := simSpec(gang.MaxGPUs, 1)
	spec.Name = name
	g := newEntry(spec, c.gangs.nextSeq(c.now), c.now)
	g.rec.PerNode = 1
	c.gangs.insert(g)
	for i := range gang.MaxGPUs {
		m := gang.Member{Node: fmt.Sprintf("%036d", i), GPUs: []int{0}, Lane: gang.SealKey("").Installation().LaneID(g.rec.ID, g.rec.Fence, 1, i)}
		l := &lane{rec: gang.Lane{ID: m.Lane, Node: m.Node, GPUs: m.GPUs, Why: strings.Repeat("x", maxWhy)}}
		l.seat(g, i, c.now.Add(-time.Second), time.Minute)
		g.rec.Members, g.lanes = append(g.rec.Members, m), append(g.lanes, l)
	}
	return g
}

// A leader can die after any transaction, so each must leave the records in agreement.
func TestChargesOfWideGangsAreAtomic(t *testing.T) {
	c := NewCore(Config{Rules: worldRules})
	c.now = time.Unix(1_800_000_000, 0)
	gangs := []*entry{widestGang(c, "a"), widestGang(c, "b"), widestGang(c, "c")}
	const lanesEach = 60
	for i := range lanesEach {
		for _, g := range gangs {
			c.touch(g)
			c.lanes.charge(g.lanes[i])
		}
	}
	c.cut()
	millis, totals := make(map[string]int64), make(map[string]int64)
	for i, batch := range c.out.Batches {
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
