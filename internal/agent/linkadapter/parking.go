package linkadapter

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// maxParkedBytes keeps sums over models and lanes from overflowing.
const maxParkedBytes = 1 << 45

func parkedBytes(n uint64) int64 { return int64(min(n, maxParkedBytes)) }

// isValidModel reports whether text from a keeper could be a Spec.Model. The text must be validated, because it
// becomes part of lane keys and records.
func isValidModel(model string) bool { return gang.IsLabel(gang.ModelName(model)) }

// parkingReport converts a keeper's report of its parked models. It returns nil if the report names no valid model
// for its lane.
func parkingReport(from msg.Keeper, m *linkpb.Parking) msg.Input {
	if !isValidModel(m.GetModel()) {
		return nil
	}
	p := gang.Parking{BudgetBytes: parkedBytes(m.BudgetBytes), ActiveBytes: parkedBytes(m.ActiveBytes)}
	for _, parked := range m.Models[:min(len(m.Models), gang.MaxParkedModels)] {
		model := parked.GetModel()
		listed := slices.ContainsFunc(p.Models, func(o gang.ParkedModel) bool { return o.Model == model })
		if isValidModel(model) && model != m.Model && !listed {
			p.Models = append(p.Models, gang.ParkedModel{Model: model, Bytes: parkedBytes(parked.Bytes), Loading: parked.Loading})
		}
	}
	p.Slots = max(int(min(m.Slots, gang.MaxParkedModels)), len(p.Models))
	return msg.KeeperParking{Keeper: from, Parking: p, Model: m.Model, NoPreload: m.NoPreload}
}

// readyReport converts a keeper's report that its lane is ready. It returns nil if the report names an invalid model.
func readyReport(from msg.Keeper, m *linkpb.LaneReady) msg.Input {
	switch {
	case m.GetModel() == "":
		return msg.KeeperReady{Keeper: from}
	case !isValidModel(m.Model):
		return nil
	}
	return msg.KeeperModelReady{
		Keeper: from, Model: m.Model,
		Wake: time.Duration(m.WakeMillis) * time.Millisecond, Load: time.Duration(m.LoadMillis) * time.Millisecond,
	}
}

func switchFailed(from msg.Keeper, m *linkpb.SwitchFailed) msg.KeeperSwitchFailed {
	return msg.KeeperSwitchFailed{Keeper: from, Run: runOf(m.Gang, m.Attempt), Class: m.Class, Message: m.Message, Closing: m.Closing}
}

func switchOrder(a msg.SwitchModel, blobURL string) *linkpb.KeeperOrder {
	return &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Switch{Switch: &linkpb.Switch{Run: runOrder(&a.Run, blobURL), Ranking: a.Ranking}}}
}

func preloadOrder(a msg.PreloadModel) *linkpb.KeeperOrder {
	return &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Preload{Preload: &linkpb.Preload{Evict: a.Evict, Model: a.Model, Pins: pins(a.Pins)}}}
}

func pins(all gang.Pins) (out []*linkpb.Pin) {
	for _, pin := range all {
		out = append(out, &linkpb.Pin{Kind: string(pin.Kind), Digest: pin.Digest})
	}
	return out
}
