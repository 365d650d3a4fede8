package console

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

type fakeSource struct {
	nodes []client.NodeStatus
	gangs []ganginfo.Summary
	delay time.Duration
	err   error
	reads int
}

func (f *fakeSource) Nodes(context.Context, ...string) ([]client.NodeStatus, error) {
	return f.nodes, nil
}
func (*fakeSource) Shares(context.Context) (client.Shares, error)            { return client.Shares{}, nil }
func (*fakeSource) Windows(context.Context) ([]ganginfo.WindowStatus, error) { return nil, nil }
func (*fakeSource) Conditions(context.Context) ([]ganginfo.Condition, error) { return nil, nil }

func (*fakeSource) Quarantines(context.Context) ([]ganginfo.QuarantineStatus, error) {
	return []ganginfo.QuarantineStatus{{Quarantine: gang.Quarantine{UUID: "GPU-bad"}}}, nil
}

func (f *fakeSource) Overview(ctx context.Context) (ganginfo.Overview, error) {
	f.reads++
	time.Sleep(f.delay)
	return ganginfo.Overview{Gangs: f.gangs, WarmModels: map[gang.LaneID]string{"idle": "wan"}}, errors.Join(f.err, ctx.Err())
}

func snapshotOf(t *testing.T, f *fakeSource) *Snapshot {
	t.Helper()
	s, err := takeSnapshot(t.Context(), f)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestCache_CallersShareOneSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := &fakeSource{delay: time.Second}
		cache := NewCache(source)
		shortCtx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := cache.Get(shortCtx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a caller that timed out got %v, want DeadlineExceeded", err)
		}
		for _, want := range []int{1, 1, 2} {
			var viewers sync.WaitGroup
			for range 10 {
				viewers.Go(func() {
					if _, err := cache.Get(t.Context()); err != nil {
						t.Error(err)
					}
				})
			}
			viewers.Wait()
			if source.reads != want {
				t.Errorf("%d reads, want %d", source.reads, want)
			}
			time.Sleep(minLifetime * 3 / 4)
		}
	})
}

func TestCache_DoesNotCacheErrors(t *testing.T) {
	source := &fakeSource{err: gang.ErrNotLeading}
	cache := NewCache(source)
	if _, err := cache.Get(t.Context()); !errors.Is(err, gang.ErrNotLeading) {
		t.Errorf("Get = %v, want ErrNotLeading", err)
	}
	source.err = nil
	if _, err := cache.Get(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestMap_ClassifiesGPUsAndHidesOtherTenants(t *testing.T) {
	s := snapshotOf(t, &fakeSource{
		gangs: []ganginfo.Summary{{ID: "a", Tenant: "acme", State: gang.Running, Model: "wan"}, {ID: "b", Tenant: "other", State: gang.Launching}},
		nodes: []client.NodeStatus{
			{Name: "n0", State: client.NodeReady, ReservedFor: []string{"other"}, GPUs: []client.GPUStatus{
				{Healthy: true, Gang: "a", Faults: 1}, {Healthy: true, Gang: "b"}, {Healthy: true, Lane: "idle"}, {Healthy: true}, {Job: "batch"}, {UUID: "GPU-bad"}, {},
			}},
			{Name: "n1", State: client.NodeDown, GPUs: []client.GPUStatus{{Healthy: true}}},
		},
	})
	want := []GPUUse{
		{"running", "recent_faults", "a", "acme", "wan"}, {"starting", "", "b", "other", ""}, {State: "warm", Model: "wan"}, {State: "free"}, {State: "other_job"},
		{State: "unavailable", Health: "quarantined"}, {State: "unavailable", Health: "unhealthy"}, {State: "unavailable", Health: "node_not_ready"},
	}
	if got := s.gpuMap("").Uses; !slices.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
	if got := s.gpuMap("").Nodes[0].ReservedFor; !slices.Equal(got, []string{"other"}) {
		t.Errorf("n0 is reserved for %v, want the tenant other", got)
	}
	const own = `{"nodes":[{"name":"n0","gpus":[0,1,1,1,1,1,1]}],"uses":[{"state":"running","gang":"a","tenant":"acme","model":"wan"},{"state":"hidden"}]}`
	if got, err := s.Map("acme"); err != nil || string(got.JSON) != own {
		t.Errorf("a tenant's map = %s, %v; want only its own gang, with the other GPUs hidden", got.JSON, err)
	}
}

func TestGangs_AreFilteredAndPagedInQueueOrder(t *testing.T) {
	gangs := []ganginfo.Summary{
		{ID: "done", Tenant: "acme", State: gang.Failed, Spec: &gang.Spec{Labels: map[string]string{"Sweep": "LR"}}},
		{ID: "retry", Tenant: "acme", State: gang.Queued, Code: client.WaitBackoff, Interrupted: 2},
		{ID: "busy", Tenant: "other", State: gang.Running, Tier: "batch", Model: "Wan", Interrupted: 1},
	}
	for position := 2 * PageSize; position > 0; position-- {
		gangs = append(gangs, ganginfo.Summary{ID: gang.ID(fmt.Sprint("q", position)), Tenant: "acme", State: gang.Queued, Position: position})
	}
	s := snapshotOf(t, &fakeSource{gangs: gangs})
	for _, c := range []struct {
		filter      Filter
		first       gang.ID
		page, total int
	}{
		{Filter{}, "busy", 1, 103},
		{Filter{Phase: Pending, Page: 2}, "q51", 2, 101},
		{Filter{Phase: Pending, Page: 9}, "retry", 3, 101},
		{Filter{Tenant: "acme"}, "q1", 1, 102},
		{Filter{Tier: "batch"}, "busy", 1, 1},
		{Filter{Code: client.WaitBackoff}, "retry", 1, 1},
		{Filter{Search: "wa"}, "busy", 1, 1},
		{Filter{Search: "failed"}, "done", 1, 1},
		{Filter{Search: "BUSY"}, "busy", 1, 1},
		{Filter{Search: "Failed"}, "done", 1, 1},
		{Filter{Search: "sweep=lr"}, "done", 1, 1},
		{Filter{Phase: Restarted}, "retry", 1, 2},
		{Filter{Phase: Restarted, Tenant: "other"}, "busy", 1, 1},
	} {
		if got, page, total := s.Gangs("", c.filter); got[0].ID != c.first || page != c.page || total != c.total {
			t.Errorf("%+v: page %d starts with %s, of %d gangs", c, page, got[0].ID, total)
		}
	}
}

func TestMap_ShowsATenantOnlyItsOwnLoad(t *testing.T) {
	sample := &client.Telemetry{GPUs: 1, Percent: new(90), MemoryMiB: new(7), Watts: new(600)}
	s := snapshotOf(t, &fakeSource{
		gangs: []ganginfo.Summary{{ID: "a", Tenant: "acme", State: gang.Running}, {ID: "b", Tenant: "other", State: gang.Running}},
		nodes: []client.NodeStatus{{Name: "n0", State: client.NodeReady, Telemetry: sample, GPUs: []client.GPUStatus{
			{Gang: "a", Telemetry: sample, TelemetryOfGang: true}, {Gang: "a", Telemetry: sample}, {Gang: "b", Telemetry: sample, TelemetryOfGang: true}, {},
		}}},
	})
	shown := GPULoad{90, 7, -1, 600}
	hidden := GPULoad{-1, -1, -1, -1}
	for tenant, want := range map[string][]GPULoad{"": {shown, shown, shown, hidden}, "acme": {shown, hidden, hidden, hidden}} {
		if got := s.gpuMap(tenant).Nodes[0].Load; !slices.Equal(got, want) {
			t.Errorf("tenant %q sees %v, want %v", tenant, got, want)
		}
	}
}
