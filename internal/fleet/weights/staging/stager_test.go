package staging

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Pricing is tested through scenarios, in internal/sim.

var (
	model = gang.Pin{Kind: gang.PinModel, Name: "wan", Digest: strings.Repeat("a", 64), Bytes: 4 << 30}
	image = gang.Pin{Kind: gang.PinImage, Name: "torch", Digest: strings.Repeat("b", 64), Bytes: 1 << 30}
)

// fixture has nodes with one GPU, and at most one gang.
type fixture struct {
	*testing.T
	engine    *scheduler.Engine
	stager    *Stager
	now       time.Time
	capacity  int64
	orders    map[string]weights.Order
	failed    []Failure
	startedOn string
}

func newFixture(t *testing.T, capacity int64, nodes ...string) *fixture {
	f := &fixture{T: t, now: time.Unix(1e9, 0), capacity: capacity, orders: make(map[string]weights.Order)}
	f.engine = scheduler.New(scheduler.Config{Tiers: []scheduler.Tier{{Name: "t"}}})
	f.stager = New(f.engine, weights.DefaultSettings(), func(gang.ID) gang.State { return gang.Queued })
	for _, id := range nodes {
		f.join(id)
		f.report(id)
	}
	return f
}

func (f *fixture) step(events ...scheduler.Event) {
	f.now = f.now.Add(time.Second)
	decisions, err := f.engine.Apply(scheduler.Together(append(f.stager.Events(), events...)), f.now)
	if err != nil {
		f.Fatal(err)
	}
	for _, d := range decisions {
		if start, ok := d.(scheduler.Start); ok {
			f.startedOn = start.Placement[0].Node
		}
	}
	plan := f.stager.Plan(f.now)
	for _, d := range plan.Orders {
		f.orders[d.Node] = d.Order
	}
	f.failed = plan.Failed
}

func (f *fixture) join(id string) {
	f.step(scheduler.NodeSet{Node: cluster.Spec{ID: id, Name: id, Schedulable: true, GPUs: []cluster.GPU{{UUID: id, Model: "H100", Healthy: true}}}})
}

func (f *fixture) report(id string, copies ...weights.Copy) {
	for i, c := range copies {
		for _, fetch := range f.orders[id].Fetches {
			if fetch.Digest == c.Digest {
				copies[i].Assignment = fetch.Assignment
			}
		}
	}
	f.stager.Report(f.now, id, weights.Report{Address: id, CapacityBytes: f.capacity, Copies: copies})
	f.step()
}

func (f *fixture) submit(pins ...gang.Pin) {
	spec := &gang.Spec{Tenant: "t", Tier: "t", GPUs: 1, Derived: gang.Derived{Pins: pins}}
	f.step(scheduler.Submit{Gang: scheduler.Gang{ID: "g", Attempt: 1, Spec: spec, Within: f.stager.Track(f.now, "g", spec)}})
}

func (f *fixture) waitsWith(want string) {
	f.Helper()
	reason, _, _ := f.engine.Explainer(f.now).Reason("g")
	f.stager.Explain("g", &reason)
	if reason.Code != client.WaitWeights || reason.Detail != want || len(f.failed) > 0 {
		f.Fatalf("got %+v, failures %v; want %q", reason, f.failed, want)
	}
}

func (f *fixture) downloading(want ...string) {
	f.Helper()
	var got []string
	for id, o := range f.orders {
		if len(o.Fetches) > 0 {
			got = append(got, id)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		f.Fatalf("%v are downloading, want %v", got, want)
	}
}

func ready(p gang.Pin) weights.Copy { return weights.Copy{Digest: p.Digest, State: weights.Ready} }

func failed(code weights.FaultCode, message string) weights.Copy {
	return weights.Copy{Digest: model.Digest, State: weights.Failed, Fault: weights.Fault{Code: code, Message: message}}
}

func TestAGangNeedsAllItsPinsOnOneNode(t *testing.T) {
	f := newFixture(t, 10<<30, "a", "b", "c")
	f.report("b", ready(image))
	f.report("c", ready(model))
	f.submit(model, image)
	f.downloading("c") // it lacks the fewest bytes
	f.report("c", ready(model), weights.Copy{Digest: image.Digest, State: weights.Downloading, Bytes: 1 << 28})
	f.waitsWith("downloading torch@bbbbbbbbbbbb (1.0 GiB) to 1 node: 25% (256.0 MiB)")
	f.report("c", ready(model), ready(image))
	if f.startedOn != "c" {
		t.Fatalf("started on %q", f.startedOn)
	}
}

func TestFullDisksAreSkippedAndRetried(t *testing.T) {
	f := newFixture(t, 10<<30, "a", "b")
	f.submit(model)
	f.report("a", failed(weights.DiskFull, "the disk is full"))
	f.downloading("b")
	f.report("b", failed(weights.DiskFull, "the disk is full"))
	f.waitsWith("too few nodes can store wan@aaaaaaaaaaaa (4.0 GiB); node b: the disk is full")
	if c := f.stager.Conditions(); len(c) != 1 {
		t.Errorf("conditions: %v", c)
	}
	f.now = f.now.Add(time.Minute)
	f.step()
	f.downloading("a")
}

func TestAStalledDownloadDoesNotBlockAGang(t *testing.T) {
	f := newFixture(t, 10<<30, "a", "b", "c")
	f.submit(model)
	progress := weights.Copy{Digest: model.Digest, State: weights.Downloading}
	for range 100 {
		progress.Bytes++
		f.report("a", progress)
	}
	f.downloading("a")
	for range 70 {
		f.report("a", progress)
	}
	f.downloading("a", "b")
	if f.orders["b"].Fetches[0].Source.Node != weights.Origin {
		t.Errorf("the second node reads %+v", f.orders["b"].Fetches[0].Source)
	}
	f.report("b", ready(model))
	if f.startedOn != "b" {
		t.Errorf("started on %q", f.startedOn)
	}
}

func TestImpossibleVersionsFailTheirGangs(t *testing.T) {
	tooSmall := newFixture(t, 4<<30, "a")
	invalid := newFixture(t, 4<<30, "a")
	tooSmall.submit(model, image)
	invalid.submit(model)
	invalid.report("a", failed(weights.InvalidManifest, "the path escapes"))
	for f, want := range map[*fixture]string{tooSmall: "larger than the cache of every node", invalid: "the path escapes"} {
		if len(f.failed) != 1 || !strings.Contains(f.failed[0].Reason, want) {
			t.Errorf("got %v, want %q", f.failed, want)
		}
	}
}

func TestANodeWithoutACacheGetsNoPinnedGang(t *testing.T) {
	f := newFixture(t, 10<<30)
	f.join("uncached")
	f.submit(model)
	f.waitsWith("too few nodes can store wan@aaaaaaaaaaaa (4.0 GiB); increase their weights_max_mib")
}

func TestANewNodePrefetchesVersionsInUse(t *testing.T) {
	f := newFixture(t, 10<<30, "a", "idle")
	f.report("a", ready(model))
	f.submit(model)
	f.join("new")
	f.report("new")
	f.downloading("new")
	if f.orders["new"].Fetches[0].Source.Node != "a" {
		t.Errorf("got %+v", f.orders["new"])
	}
}

func TestPrefetchIsIdempotent(t *testing.T) {
	f := newFixture(t, 10<<30, "a", "b", "c", "d")
	f.report("d", ready(model))
	for range 2 {
		if err := f.stager.Prefetch(f.now, weights.Prefetch{Pin: model, Count: 3}); err != nil {
			t.Fatal(err)
		}
		f.step()
		f.downloading("a", "b")
	}
	if err := f.stager.Prefetch(f.now, weights.Prefetch{Pin: model, Nodes: []string{"typo"}}); !errors.As(err, new(*gang.RefusedError)) {
		t.Errorf("got %v", err)
	}
}

var privateImage = gang.Pin{Kind: gang.PinImage, Name: gang.TenantImagePrefix + "acme:ghcr.io/app", Digest: strings.Repeat("c", 64), Bytes: 1 << 30}

func TestPrefetchOnJoined_OmitsTenantImages(t *testing.T) {
	f := newFixture(t, 10<<30, "a")
	f.report("a", ready(privateImage))
	f.submit(privateImage)
	f.join("new")
	f.report("new")
	f.downloading()
}

func TestExplain_HidesTenantImages(t *testing.T) {
	f := newFixture(t, 10<<30, "a")
	f.submit(privateImage)
	reason, _, _ := f.engine.Explainer(f.now).Reason("g")
	f.stager.Explain("g", &reason)
	if !strings.Contains(reason.Detail, "the tenant's image") || strings.Contains(reason.Detail, "ccc") {
		t.Errorf("got %+v", reason)
	}
}
