package linkadapter

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func parkingInput(m *linkpb.Parking) msg.Input {
	return Input(link.KeeperReported{Report: &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Parking{Parking: m}}})
}

func TestInput_ParkingIsBounded(t *testing.T) {
	m := &linkpb.Parking{Model: "a", BudgetBytes: math.MaxUint64, ActiveBytes: math.MaxUint64, Slots: math.MaxUint32}
	for i := range 100 {
		m.Models = append(m.Models, &linkpb.ParkedModel{Model: fmt.Sprint("m", i), Bytes: math.MaxUint64})
	}
	p := parkingInput(m).(msg.KeeperParking).Parking
	if len(p.Models) != gang.MaxParkedModels || p.Slots != gang.MaxParkedModels || p.BudgetBytes <= 0 || p.UsedBytes() <= 0 {
		t.Errorf("got %+v", p)
	}
}

func TestInput_ParkingDropsInvalidModels(t *testing.T) {
	m := &linkpb.Parking{Model: "a", Models: []*linkpb.ParkedModel{{Model: "a"}, {Model: "b c"}, {}, {Model: "b@0123456789ab", Bytes: 5, Loading: true}, {Model: "b@0123456789ab"}}}
	want := gang.Parking{Slots: 1, Models: []gang.ParkedModel{{Model: "b@0123456789ab", Bytes: 5, Loading: true}}}
	if got := parkingInput(m).(msg.KeeperParking).Parking; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v", got)
	}
	if in := parkingInput(&linkpb.Parking{Model: "a\n"}); in != nil {
		t.Errorf("an invalid active model gave %+v", in)
	}
}

func TestInput_Ready(t *testing.T) {
	for model, want := range map[string]msg.Input{
		"":    msg.KeeperReady{},
		"a":   msg.KeeperModelReady{Model: "a", Wake: 3 * time.Second},
		"a b": nil,
	} {
		report := &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Ready{Ready: &linkpb.LaneReady{Model: model, WakeMillis: 3000}}}
		if got := Input(link.KeeperReported{Report: report}); got != want {
			t.Errorf("model %q: got %+v", model, got)
		}
	}
}

func TestOrder_SwitchAndPreload(t *testing.T) {
	keeper := msg.Keeper{Lane: "l", Allocation: "a"}
	pinned := gang.Pins{{Kind: gang.PinModel, Digest: "d"}}
	to, order := Order(msg.SwitchModel{Run: msg.StartRun{To: keeper, Model: "b", Pins: pinned, ParkBytes: 7}, Ranking: []string{"a"}}, "")
	if s := order.GetSwitch(); to != link.Keeper(keeper) || s.Run.Model != "b" || s.Run.ParkBytes != 7 || len(s.Run.Pins) != 1 || !slices.Equal(s.Ranking, []string{"a"}) {
		t.Errorf("switch to %v: %v", to, order)
	}
	to, order = Order(msg.PreloadModel{To: keeper, Model: "b", Pins: pinned, Evict: []string{"c"}}, "")
	if p := order.GetPreload(); to != link.Keeper(keeper) || p.Model != "b" || p.Pins[0].Digest != "d" || !slices.Equal(p.Evict, []string{"c"}) {
		t.Errorf("preload to %v: %v", to, order)
	}
}
