package replay

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

// decodeHead reads the first line of a file.
func decodeHead(text []byte) (Head, error) {
	var peek struct {
		Revision int `json:"rules_revision"`
	}
	var h Head
	if json.Unmarshal(text, &peek) != nil || peek.Revision >= 2 {
		err := strict(text, &h)
		return h, err
	}
	if peek.Revision < 0 {
		return h, fmt.Errorf("invalid rules revision %d", peek.Revision)
	}
	var old struct {
		Head
		Snapshot earlierSnapshot `json:"snapshot"`
	}
	err := strict(text, &old)
	old.Head.Snapshot = old.Snapshot.upgrade()
	return old.Head, err
}

// earlierSnapshot is a snapshot of revision 0 or 1. It declares the fields that have since
// been removed, so that any other unknown field is still an error.
type earlierSnapshot struct {
	scheduler.Snapshot
	Decisions uint64 `json:"decisions"`
	Room      uint64 `json:"room"`
	Starts    uint64 `json:"starts"`
	Stops     uint64 `json:"stops"`
	CalledOff uint64 `json:"called_off"`

	Tiers []struct {
		scheduler.TierState
		Piles []struct {
			Shape  int           `json:"shape"`
			Least  time.Duration `json:"least_ns"`
			Code   gang.Code     `json:"code"`
			LostIn uint64        `json:"lost_in"`
			LostAt uint64        `json:"lost_at"`
			Spared string        `json:"spared"`
		} `json:"piles"`
	} `json:"tiers"`
	Tenants []struct {
		scheduler.TenantState
		Told int `json:"told"`
	} `json:"tenants"`
	Shapes []struct {
		scheduler.ShapeState
		Listed bool              `json:"listed"`
		Failed uint64            `json:"failed"`
		Stuck  bool              `json:"stuck"`
		Futile map[string]uint64 `json:"futile"`
	} `json:"shapes"`
	Waiting []struct {
		scheduler.WaiterState
		// Own is set if Code applies. Otherwise the gang has the code of its pile.
		Own      bool      `json:"own"`
		Look     bool      `json:"look"`
		Entered  uint64    `json:"entered"`
		Phase    int       `json:"phase"`
		Holds    bool      `json:"holds"`
		Deadline time.Time `json:"deadline"`
	} `json:"waiting"`
	Demand struct {
		warmpool.State
		Pools []struct {
			warmpool.Demand
			ShortFor []time.Duration `json:"short_for_ns"`
		} `json:"pools"`
	} `json:"demand"`
}

// upgrade drops the removed fields, and gives each pending gang its wait code.
func (old *earlierSnapshot) upgrade() scheduler.Snapshot {
	type pile struct {
		tier  string
		shape int
	}
	s, codes := old.Snapshot, make(map[pile]gang.Code)
	s.Demand = old.Demand.State
	for _, p := range old.Demand.Pools {
		s.Demand.Pools = append(s.Demand.Pools, p.Demand)
	}
	for _, t := range old.Tiers {
		s.Tiers = append(s.Tiers, t.TierState)
		for _, p := range t.Piles {
			codes[pile{t.Name, p.Shape}] = p.Code
		}
	}
	for _, t := range old.Tenants {
		s.Tenants = append(s.Tenants, t.TenantState)
	}
	for _, shape := range old.Shapes {
		s.Shapes = append(s.Shapes, shape.ShapeState)
	}
	for _, w := range old.Waiting {
		if !w.Own && w.Gang.Spec != nil {
			w.Code = codes[pile{w.Gang.Spec.Tier, w.Shape}]
		}
		s.Waiting = append(s.Waiting, w.WaiterState)
	}
	return s
}
