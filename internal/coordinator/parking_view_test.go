package coordinator

import (
	"reflect"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// laneWithParkedModels returns a world with one idle lane of ddim, with wan parked and ltx loading.
func laneWithParkedModels(t *testing.T, reuse gang.Reuse) (*world, gang.Spec) {
	w := modelWorld(t, 1)
	spec := simSpec(8, 8)
	spec.Model = "ddim"
	spec.Reuse = reuse
	w.await(w.submit(spec), gang.Succeeded)
	if s := w.core.View().Shares().Parking; s != nil || w.core.View().Nodes()[0].Parking != nil {
		t.Fatalf("a lane that cannot switch models is shown: %+v", s)
	}
	w.send(msg.KeeperParking{Keeper: w.core.lanes.All()[0].Keeper(), Model: spec.Model, Parking: gang.Parking{
		BudgetBytes: 100, ActiveBytes: 10, Models: []gang.ParkedModel{{Model: "wan@aaaa", Bytes: 20}, {Model: "ltx", Bytes: 30, Loading: true}},
	}})
	return w, spec
}

func TestParkingView_NodesAndTotals(t *testing.T) {
	w, _ := laneWithParkedModels(t, gang.ReuseAny)
	v := w.core.View()
	if got := v.Nodes()[0].Parking; len(got) != 1 || got[0].Active != "ddim" || got[0].UsedBytes != 60 || len(got[0].Parked) != 2 {
		t.Errorf("the node shows %+v", got)
	}
	want := &client.ParkingSummary{Lanes: 1, UsedBytes: 60, BudgetBytes: 100, Models: []client.ModelParking{
		{Model: "ddim", ActiveLanes: 1, Bytes: 10}, {Model: "ltx", LoadingLanes: 1, Bytes: 30}, {Model: "wan@aaaa", ParkedLanes: 1, Bytes: 20},
	}}
	if got := v.Shares().Parking; !reflect.DeepEqual(got, want) || !reflect.DeepEqual(v.Gauges().Parking, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if parked, other := v.Weights(strings.Repeat("a", 64)), v.Weights(strings.Repeat("b", 64)); parked.Parked != 1 || other.Parked != 0 {
		t.Errorf("the parked version has %+v, and another %+v", parked, other)
	}
}

func TestLocateModel_CountsOnlyLanesThatTheGangCouldUse(t *testing.T) {
	w, owner := laneWithParkedModels(t, gang.ReuseTenant)
	for name, c := range map[string]struct {
		change         func(*gang.Spec)
		active, parked int
	}{
		"active":           {func(s *gang.Spec) { s.Model = "ddim" }, 1, 0},
		"parked":           {func(*gang.Spec) {}, 0, 1},
		"still loading":    {func(s *gang.Spec) { s.Model = "ltx" }, 0, 0},
		"another tenant":   {func(s *gang.Spec) { s.Tenant = "another" }, 0, 0},
		"another template": {func(s *gang.Spec) { s.Template = "another" }, 0, 0},
		"another width":    {func(s *gang.Spec) { s.GPUsPerNode = 4 }, 0, 0},
		"shared lanes":     {func(s *gang.Spec) { s.Reuse = gang.ReuseAny }, 0, 0},
	} {
		spec := owner
		spec.Model = "wan@aaaa"
		spec.Pins = gang.Pins{{Kind: gang.PinModel, Digest: strings.Repeat("a", 64)}}
		c.change(&spec)
		rec := gangs.New(spec, w.core.gangs.NextSeq(w.now), w.now).Record()
		rec.PerNode = spec.GPUsPerNode
		w.core.gangs.Restore(&rec, &spec) // do not submit the gang, because it would take the lane
		if got := w.core.View().Explain(rec.ID).ModelLocation; got.ActiveLanes != c.active || got.ParkedLanes != c.parked || *got.DiskNodes != 0 {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestExplain_LocatesTheModelOfAQueuedGang(t *testing.T) {
	w := modelWorld(t, 1)
	running := w.submit(simSpec(8, 8))
	w.await(running, gang.Running)
	queued := w.submit(simSpec(8, 8))
	if got := w.core.View().Explain(queued).ModelLocation; got == nil || got.ActiveLanes != 1 || got.DiskNodes != nil {
		t.Errorf("the queued gang has %+v", got)
	}
	if got := w.core.View().Explain(running).ModelLocation; got != nil {
		t.Errorf("the running gang has %+v", got)
	}
}
