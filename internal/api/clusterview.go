package api

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

func nodeView(n cluster.NodeStatus) client.NodeStatus {
	return client.NodeStatus{
		ID: n.ID, Name: n.Name, Datacenter: n.Datacenter, Fabric: n.Fabric, Domains: n.Domains, State: string(n.State), Why: n.Why, FailedCheck: string(n.FailedCheck),
		GPUs: viewAll(n.GPUs, gpuView), Free: n.Free, Resources: viewOptional(n.Resources, nodeResourcesView),
		HeartbeatAgeMillis: n.HeartbeatAgeMillis, Plugin: n.Plugin, ClockAheadMillis: n.ClockAheadMillis, Telemetry: telemetryView(n.Telemetry),
		Parking: viewAll(n.Parking, laneParkingView), Versions: client.NodeVersions(n.Versions),
	}
}

func nodeResourcesView(r cluster.RoomStatus) client.NodeResources {
	view := func(r cluster.Room) client.Resources {
		return client.Resources{CPUMHz: r.CPUMHz, MemoryMiB: r.MemoryMiB}
	}
	return client.NodeResources{Capacity: view(r.Capacity), OtherJobs: view(r.OtherJobs), Free: view(r.Free)}
}

func gpuView(g cluster.GPUStatus) client.GPUStatus {
	return client.GPUStatus{
		Index: g.Index, UUID: g.UUID, Model: g.Model, MemoryMiB: g.MemoryMiB, Island: g.Island, NUMA: g.NUMA,
		Healthy: g.Healthy, Reason: g.Reason, AwaitsCheck: g.AwaitsCheck, Faults: g.Faults, Job: g.Job, Gang: g.Gang, Lane: g.Lane,
		Telemetry: telemetryView(g.Telemetry),
	}
}

func sharesView(s gang.Shares) client.Shares {
	return client.Shares{
		Capacity: s.Capacity, Running: s.Running, Free: s.Free, Goodput: s.Goodput, GoodputMillis: s.GoodputMillis,
		Tenants: viewAll(s.Tenants, tenantShareView), Tiers: viewAll(s.Tiers, tierShareView),
		Organizations: viewAll(s.Organizations, tenantShareView), Activity: client.GPUActivity(s.Activity), Parking: viewOptional(s.Parking, parkingSummaryView),
	}
}

func tenantShareView(t gang.TenantShare) client.TenantShare {
	return client.TenantShare{
		Name: t.Name, Organization: t.Organization, Weight: t.Weight, Guaranteed: t.Guaranteed, MaxGPUs: t.MaxGPUs,
		Running: t.Running, Waiting: t.Waiting, Wanted: t.Wanted, Entitled: t.Entitled, Past: t.Past, GPUMillis: t.GPUMillis,
		Activity: client.GPUActivity(t.Activity),
	}
}

func tierShareView(t gang.TierShare) client.TierShare {
	return client.TierShare{
		Name: t.Name, Priority: t.Priority, MinShare: t.MinShare, CreditGPUSeconds: t.CreditGPUSeconds,
		Running: t.Running, Waiting: t.Waiting, Wanted: t.Wanted, OldestMillis: t.OldestMillis,
		Starts: t.Starts, MedianMillis: t.MedianMillis, TargetMillis: t.TargetMillis, FirstSteps: t.FirstSteps, Met: t.Met,
		Attempts: t.Attempts, WarmAttempts: t.WarmAttempts, FirstStepMillis: t.FirstStepMillis,
	}
}

func windowView(w gang.WindowStatus) client.WindowStatus {
	return client.WindowStatus{
		Window:    client.Window{Version: w.Version, Name: w.Name, From: w.From, Until: w.Until, Nodes: w.Nodes, Level: w.Level, Domain: w.Domain},
		NodeNames: w.NodeNames,
	}
}

func windowRecord(w client.Window) gang.Window {
	return gang.Window{Version: w.Version, Name: w.Name, From: w.From, Until: w.Until, Nodes: w.Nodes, Level: w.Level, Domain: w.Domain}
}

func quarantineView(q gang.QuarantineStatus) client.QuarantineStatus {
	return client.QuarantineStatus{
		Version: q.Version, UUID: q.UUID, Since: q.Since, Why: q.Why, Manual: q.Manual, Until: q.Until, ConfirmedBy: string(q.ConfirmedBy),
		Gang: string(q.Gang), Tenant: q.Tenant, Attempt: q.Attempt, Lane: string(q.Lane), Node: q.Node, Index: q.Index,
	}
}

func tokenView(t auth.Token) client.Token {
	return client.Token{ID: t.ID, Name: t.Name, Role: client.Role(t.Role), Tenant: t.Tenant, Scope: client.Scope(t.Scope), Node: t.Node, Created: t.Created, Expires: t.Expires}
}

// ReportView converts a diagnostic report to its API type.
func ReportView(r doctor.Report) client.Report {
	return client.Report{By: r.By, Findings: viewAll(r.Findings, findingView), Warnings: viewAll(r.Warnings, findingView)}
}

func findingView(f doctor.Finding) client.Finding {
	return client.Finding{
		Where: f.Where, Problem: f.Problem, Advice: f.Advice, Repaired: f.Repaired,
		Job: f.Job, Lane: string(f.Lane),
	}
}
