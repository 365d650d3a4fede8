//go:build browser

package ui

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/api/console"
	"github.com/gangd/gangd/internal/ui/uitest"
	"github.com/gangd/gangd/internal/video"
)

const (
	rejectedVideo = "video_3o0im9bc6v1k2f8q0a5r7t4s9e"
	queuedVideo   = "video_0123456789abcdefghijklmnop"
)

var queuedGang = string(video.ID(queuedVideo).GangID())

// consoleResponses describe a cluster with 120 nodes, 12 tenants, a pool and a rollout.
func consoleResponses() map[string]any {
	var gpus console.GPUMap
	for i := range 120 {
		gpus.Uses = append(gpus.Uses, console.GPUUse{State: "running", Gang: fmt.Sprint("gang-", i), Tenant: fmt.Sprint("team-", i%12)})
		gpus.Nodes = append(gpus.Nodes, console.MapNode{
			Name: fmt.Sprint("node-", i), State: "ready", Domains: []string{fmt.Sprint("s", i/60), fmt.Sprint("l", i/10)}, GPUs: []int{i, i, i, i},
		})
	}
	return map[string]any{
		"/v1/console/map": gpus,
		"/v1/console/summary": api.ConsoleSummary{
			Role: "operator", Levels: []string{"spine", "leaf"},
			Gangs: console.GangCounts{Reasons: map[string]int{}}, Shares: client.Shares{
				Capacity: 480, Running: 480, Tiers: []client.TierShare{},
				Parking: &client.ParkingSummary{Lanes: 12, UsedBytes: 1300 << 30, BudgetBytes: 6144 << 30, Models: []client.ModelParking{
					{Model: "ltx", ActiveLanes: 4, ParkedLanes: 7, LoadingLanes: 1, Bytes: 460 << 30},
					{Model: "wan@3f9c0a1b77de", ActiveLanes: 8, ParkedLanes: 4, Bytes: 840 << 30},
				}},
				Organizations: []client.TenantShare{{Name: "studio", Weight: 2, Guaranteed: 128, MaxGPUs: 400, Running: 300, Waiting: 3, Wanted: 96, Entitled: 320}},
				Tenants: []client.TenantShare{
					{Name: "ads", Weight: 1, Running: 180, Entitled: 160},
					{Name: "film", Organization: "studio", Weight: 1, Running: 200, Entitled: 160},
					{Name: "games", Organization: "studio", Weight: 1, Running: 100, Waiting: 3, Wanted: 96, Entitled: 160},
				},
			},
		},
		"/v1/console/nodes/node-50": client.NodeStatus{
			ID: "7c1d", Name: "node-50", State: "ready", GPUs: []client.GPUStatus{{UUID: "GPU-0", Model: "H100-80GB", Healthy: true, Lane: "4b0d571c"}},
			Parking: []client.LaneParking{{
				Lane: "4b0d571c", GPUs: []int{0}, Active: "wan@3f9c0a1b77de", ActiveBytes: 70 << 30, UsedBytes: 128 << 30, BudgetBytes: 512 << 30,
				Parked: []client.ParkedModel{{Model: "ltx", Bytes: 38 << 30}, {Model: "mochi", Bytes: 20 << 30, Loading: true}},
			}},
		},
		"/v1/videos/" + rejectedVideo: client.Video{
			ID: rejectedVideo, Stage: client.StageRejected, Outcome: new(client.StageRejected), Tenant: "film", ModelVersion: "wan", Size: "1280x720", Seconds: "4",
			Error:      &client.VideoError{Code: "moderation.input.text", Message: "the prompt was rejected by moderation", Cause: "a rule matched"},
			Moderation: []client.Verdict{{Flagged: true, Categories: []string{"violence"}}},
		},
		"/v1/videos/" + queuedVideo: client.Video{
			ID: queuedVideo, Stage: client.StageScheduled, Tenant: "film", ModelVersion: "wan", Size: "1280x720", Seconds: "4", QueuePosition: 3, DeadlineAtRisk: true,
		},
		"/v1/gangs/" + queuedGang + "/explain":   client.Explanation{Gang: client.Gang{ID: queuedGang, State: client.Queued, Tenant: "film", Spec: &client.Spec{Video: queuedVideo}}},
		"/v1/console/gangs":                      json.RawMessage(`{"gangs": [], "page": 1, "page_size": 50, "total": 0}`),
		"/v1/console/gangs?search=" + queuedGang: json.RawMessage(`{"gangs": [{"id": "` + queuedGang + `", "state": "queued", "gpus": 8}], "page": 1, "page_size": 50, "total": 1}`),
		"/v1/usage/gpu":                          client.GPUUsage{Rows: []client.GPUUsageRow{}},
		"/v1/gangs/gang-76/explain": client.Explanation{Gang: client.Gang{
			ID: "gang-76", State: client.Failed, Tenant: "film", Attempts: []client.Attempt{{N: 2}}, OutputWarning: "attempt 3 used a node with an older driver",
		}},
		"/v1/gangs/gang-76/output": client.OutputListing{Attempts: []int{2, 1}},
		"/v1/pools": client.Pools{HourlyCost: 1179.6, MaxHourlyCost: 2000, Pools: []client.PoolStatus{
			{Name: "h100", GPU: "H100-80GB", GPUsPerNode: 8, Spot: true, Max: 20, Ready: 10, Pending: 2, Wanted: 12, HourlyCost: 1179.6, Reason: "2 gangs are queued"},
		}},
		"/v1/registry/models": client.Registry{Models: []client.RegistryModel{{
			Name: "wan", Current: "aaaa", Versions: []client.ModelVersion{{Digest: "aaaa", Bytes: 3 << 30}},
			Rollout: &client.Rollout{RolloutRequest: client.RolloutRequest{Version: "bbbb", Percent: 25}, Phase: client.RolloutServing},
		}, {
			Name: "ltx-video", Current: "3f9c0a1b77de", Versions: []client.ModelVersion{{Digest: "3f9c0a1b77de"}},
			Rollout: &client.Rollout{
				RolloutRequest: client.RolloutRequest{Version: "b184c2d09e11"}, Phase: client.RolloutHalted, Reason: "its videos are black",
				Results: &client.RolloutResults{
					Current:   client.VersionResults{Requests: 40, Succeeded: 39, Blocked: 1},
					Candidate: client.VersionResults{Requests: 8, Succeeded: 2, Failed: 6, Causes: map[string]int64{"invalid_output": 6}, RenderedAgain: 6},
					Times:     []client.WorkTime{{Unit: "megapixel_step", Current: 0.0412, Candidate: 0.0515, Ratio: 1.25}},
				},
			},
		}}},
	}
}

// This test covers the states that the end-to-end test's small, healthy cluster does not reach.
func TestConsole_ShowsRareClusterStates(t *testing.T) {
	server := newFakeConsole(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	tab, closeBrowser := uitest.Browser(ctx)
	defer closeBrowser()
	pageErrors, err := uitest.Watch(tab)
	if err != nil {
		t.Fatal(err)
	}
	step := func(name string, status int, actions ...uitest.Action) {
		server.failWith(status)
		if err := errors.Join(chromedp.Do(tab, chromedp.Steps(actions...), uitest.Shot(screenshotDir("console"), name)), pageErrors.Err()); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	step("unavailable", 503, uitest.On(uitest.Desktop), chromedp.Navigate(server.URL+"/ui/"), uitest.Shows("main", "no leader is known"))
	step("many-tenants", 0, uitest.MapDrawn(), uitest.Shows(".legend", "other tenants 80"))
	step("stale", 503, uitest.Shows("#banner", "no leader is known"), uitest.Shows(".legend", "team-0 40"))
	step("recovered", 0, uitest.Absent("#banner:not(:empty)"))
	step("no-samples", 0, uitest.Click("main", "Utilization"), uitest.Shows(".legend", "no sample 480"))
	step("by-tenant", 0, uitest.Click("main .card header", "Tenant"), uitest.Shows(".legend", "other tenants 80"))
	step("zoom", 0, uitest.Click(".map", "spine s1"), uitest.Shows(".legend", "other tenants 40"), uitest.MapDrawn())
	step("keys", 0, uitest.Type("canvas", kb.PageUp+kb.PageDown), uitest.Shows(".tooltip", "node-76"))
	step("refocus", 0, uitest.Until(`["focus", "blur", "focus"].every((type) => document.querySelector("canvas").dispatchEvent(new Event(type)))`),
		uitest.Shows(".tooltip", "node-76"))
	step("click", 0, uitest.ClickAt(".cursor"), uitest.Until(`location.pathname.endsWith("/gangs/gang-76")`))
	step("partial-output", 0, uitest.Shows("[data-key='Attempt 2']", "Download"), uitest.Shows(".notice", "older driver"))
	step("paging", 0, uitest.Click("nav", "Nodes"), uitest.Click("main", "Next"), uitest.Shows("tbody tr:first-child", "node-50"))
	step("node-parking", 0, uitest.Click("tbody", "node-50"), uitest.Shows("[data-key=Parking]", "128 GiB of 512 GiB"), uitest.Shows("[data-key=Parking]", "mochi loading"))
	step("organizations", 0, uitest.Click("nav", "Shares"), uitest.Shows("[data-key=Organizations]", "320"), uitest.Shows("[data-key=film]", "studio"))
	step("rollout", 0, uitest.Click("nav", "Models"), uitest.Shows("[data-key=Rollouts]", "25%"), uitest.Shows("[data-key=Registry]", "3 GiB"))
	step("halted", 0, uitest.Shows(".notice", "its videos are black"), uitest.Shows(".notice", "gangd model rollback ltx-video"), uitest.Shows(".badge.bad", "halted"),
		uitest.Shows("tr", "invalid_output"), uitest.Shows("td", "6 (75%)"), uitest.Shows("td", "0.0515s (1.25×)"))
	step("model-parking", 0, uitest.Shows("[data-key=Parking]", "12 lanes"), uitest.Shows("[data-key=ltx]", "460 GiB"))
	step("pools", 0, uitest.Click("nav", "Cost"), uitest.Shows("[data-key=h100]", "10 / 20"), uitest.Shows("[data-key=Pools]", "1,179.60 per hour"))
	step("video-search", 0, uitest.Click("nav", "Gangs"), uitest.Type("[type=search]", queuedVideo), uitest.Click("tbody", queuedGang))
	step("video", 0, uitest.Click(".facts", queuedVideo), uitest.Shows("h1", queuedVideo), uitest.Shows("h1", queuedGang), uitest.Shows(".notice", "deadline"))
	step("video-without-gang", 0, uitest.Click("nav", "Gangs"), uitest.Type("[type=search]", rejectedVideo), uitest.Click("main", "Open the video"),
		uitest.Shows(".notice", "rejected by moderation"), uitest.Shows(".facts", "violence"), uitest.Shows(".facts", "a rule matched"), uitest.Shows("main", "No gang"))
	step("revoked", 401, uitest.Shows("h1", "Sign in"), uitest.Absent("table"))
}

func TestConsole_MarksReservedNodes(t *testing.T) {
	tenants := []string{"film", "lab"}
	_, do := openConsole(t, "/nodes", map[string]any{
		"/v1/console/map": console.GPUMap{
			Nodes: []console.MapNode{{Name: "node-1", State: client.NodeReady, ReservedFor: tenants, GPUs: []int{0}}},
			Uses:  []console.GPUUse{{State: "free"}},
		},
		"/v1/console/nodes/node-1": client.NodeStatus{Name: "node-1", State: client.NodeReady, ReservedFor: tenants, GPUs: []client.GPUStatus{}},
	})
	for _, screen := range []uitest.Screen{uitest.Phone, uitest.Laptop} {
		do(uitest.On(screen), uitest.Shows(rowOf("node-1"), "reserved for film, lab"), uitest.FitsScreen())
	}
	do(uitest.Click("tbody", "node-1"), uitest.Shows("h1", "node-1"), uitest.Shows("main", "film, lab"))
}
