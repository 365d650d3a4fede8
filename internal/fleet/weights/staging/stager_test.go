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

// fixture is a Stager with a real engine. Each of its nodes has one GPU.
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
	decisions, err := f.engine.Apply(scheduler.Together(append(f.stager.TakeEvents(), events...)), f.now)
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
	f.stager.ApplyReport(f.now, id, weights.Report{Address: id, CapacityBytes: f.capacity, Copies: copies})
	f.step()
}

func (f *fixture) submit(pins ...gang.Pin) {
	spec := &gang.Spec{Tenant: "t", Tier: "t", GPUs: 1, Derived: gang.Derived{Pins: pins}}
	f.step(scheduler.Submit{Gang: scheduler.Gang{ID: "g", Attempt: 1, Spec: spec, Within: f.stager.Track(f.now, "g", spec)}})
}

func (f *fixture) checkWaitReason(want string) {
	f.Helper()
	reason, _, _ := f.engine.Explainer(f.now).Reason("g")
	f.stager.Explain("g", &reason)
	if reason.Code != client.WaitWeights || reason.Detail != want || len(f.failed) > 0 {
		f.Fatalf("got %+v, failures %v; want %q", reason, f.failed, want)
	}
}

func (f *fixture) checkDownloading(want ...string) {
	f.Helper()
	var got []string
	for id, o := range f.orders {
		if len(o.Fetches) > 0 {
			got = append(got, id)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		f.Fatalf("nodes %v are downloading, want %v", got, want)
	}
}

func readyCopy(p gang.Pin) weights.Copy { return weights.Copy{Digest: p.Digest, State: weights.Ready} }

func failedCopy(code weights.FaultCode, message string) weights.Copy {
	return weights.Copy{Digest: model.Digest, State: weights.Failed, Fault: weights.Fault{Code: code, Message: message}}
}

func TestStager_GangNeedsAllPinsOnOneNode(t *testing.T) {
	f := newFixture(t, 10<<30, "a", "b", "c")
	f.report("b", readyCopy(image))
	f.report("c", readyCopy(model))
	f.submit(model, image)
	f.checkDownloading("c") // node c lacks the fewest bytes
	f.report("c", readyCopy(model), weights.Copy{Digest: image.Digest, State: weights.Downloading, Bytes: 1 << 28})
	f.checkWaitReason("downloading torch@bbbbbbbbbbbb (1.0 GiB) to 1 node: 25% (256.0 MiB)")
	f.report("c", readyCopy(model), readyCopy(image))
	if f.startedOn != "c" {
		t.Fatalf("the gang started on %q, want c", f.startedOn)
	}
}

func TestStager_SkipsAndRetriesFullDisks(t *testing.T) {
	f := newFixture(t, 10<<30, "a", "b")
	f.submit(model)
	f.report("a", failedCopy(weights.DiskFull, "the disk is full"))
	f.checkDownloading("b")
	f.report("b", failedCopy(weights.DiskFull, "the disk is full"))
	f.checkWaitReason("too few nodes can store wan@aaaaaaaaaaaa (4.0 GiB); node b: the disk is full")
	if c := f.stager.Conditions(); len(c) != 1 {
		t.Errorf("Conditions() = %v, want one", c)
	}
	f.now = f.now.Add(time.Minute)
	f.step()
	f.checkDownloading("a")
}

func TestStager_StalledDownloadDoesNotBlockGang(t *testing.T) {
	f := newFixture(t, 10<<30, "a", "b", "c")
	f.submit(model)
	progress := weights.Copy{Digest: model.Digest, State: weights.Downloading}
	for range 100 {
		progress.Bytes++
		f.report("a", progress)
	}
	f.checkDownloading("a")
	for range 70 {
		f.report("a", progress)
	}
	f.checkDownloading("a", "b")
	if f.orders["b"].Fetches[0].Source.Node != weights.Origin {
		t.Errorf("node b reads from %+v, want the origin", f.orders["b"].Fetches[0].Source)
	}
	f.report("b", readyCopy(model))
	if f.startedOn != "b" {
		t.Errorf("the gang started on %q, want b", f.startedOn)
	}
}

func TestStager_UnusableVersionFailsItsGangs(t *testing.T) {
	tooSmall := newFixture(t, 4<<30, "a")
	invalid := newFixture(t, 4<<30, "a")
	tooSmall.submit(model, image)
	invalid.submit(model)
	invalid.report("a", failedCopy(weights.InvalidManifest, "the path escapes"))
	for f, want := range map[*fixture]string{tooSmall: "larger than the cache of every node", invalid: "the path escapes"} {
		if len(f.failed) != 1 || !strings.Contains(f.failed[0].Reason, want) {
			t.Errorf("got %v, want %q", f.failed, want)
		}
	}
}

func TestStager_NodeWithoutCacheGetsNoPinnedGang(t *testing.T) {
	f := newFixture(t, 10<<30)
	f.join("uncached")
	f.submit(model)
	f.checkWaitReason("too few nodes can store wan@aaaaaaaaaaaa (4.0 GiB); increase their weights_max_mib")
}

func TestPrefetchOnJoined_DownloadsVersionsInUse(t *testing.T) {
	f := newFixture(t, 10<<30, "a", "idle")
	f.report("a", readyCopy(model))
	f.submit(model)
	f.join("new")
	f.report("new")
	f.checkDownloading("new")
	if f.orders["new"].Fetches[0].Source.Node != "a" {
		t.Errorf("the new node's order is %+v, want node a as the source", f.orders["new"])
	}
}

func TestPrefetch_IsIdempotent(t *testing.T) {
	f := newFixture(t, 10<<30, "a", "b", "c", "d")
	f.report("d", readyCopy(model))
	for range 2 {
		if err := f.stager.Prefetch(f.now, weights.Prefetch{Pin: model, Count: 3}); err != nil {
			t.Fatal(err)
		}
		f.step()
		f.checkDownloading("a", "b")
	}
	if err := f.stager.Prefetch(f.now, weights.Prefetch{Pin: model, Nodes: []string{"typo"}}); !errors.As(err, new(*gang.RefusedError)) {
		t.Errorf("Prefetch to an unknown node returned %v, want a refusal", err)
	}
}

var privateImage = gang.Pin{Kind: gang.PinImage, Name: gang.TenantImagePrefix + "acme:ghcr.io/app", Digest: strings.Repeat("c", 64), Bytes: 1 << 30}

func TestPrefetchOnJoined_OmitsTenantImages(t *testing.T) {
	f := newFixture(t, 10<<30, "a")
	f.report("a", readyCopy(privateImage))
	f.submit(privateImage)
	f.join("new")
	f.report("new")
	f.checkDownloading()
}

func TestExplain_HidesTenantImages(t *testing.T) {
	f := newFixture(t, 10<<30, "a")
	f.submit(privateImage)
	reason, _, _ := f.engine.Explainer(f.now).Reason("g")
	f.stager.Explain("g", &reason)
	if !strings.Contains(reason.Detail, "the tenant's image") || strings.Contains(reason.Detail, "ccc") {
		t.Errorf("the wait reason is %+v, want it to mention the tenant's image without its digest", reason)
	}
}
