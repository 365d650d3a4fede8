package api

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
)

func registryModelView(m catalog.Model) client.RegistryModel {
	out := client.RegistryModel{Name: m.Name, Current: m.Current, Previous: m.Previous, Versions: convertAll(m.Versions, modelVersionView)}
	if r := m.Rollout; r.Active() {
		out.Rollout = &client.Rollout{Phase: string(r.Phase), Reason: r.Reason, Started: r.Started, RolloutRequest: client.RolloutRequest{
			Version: r.Digest, Percent: r.Percent, Nodes: r.Nodes, WarmLanes: r.Warm.Count, Template: r.Warm.Template, LaneGPUs: r.Warm.GPUs,
		}}
	}
	return out
}

func registryStatusView(s catalog.Status) client.RegistryModel {
	out := registryModelView(s.Model)
	if out.Rollout != nil {
		out.Rollout.Waiting = s.Waiting
	}
	for i, u := range s.Usage {
		out.Versions[i].Usage = &client.VersionUsage{Gangs: u.Gangs, Videos: u.Videos, Lanes: u.Lanes, Parked: u.Parked, Nodes: convertAll(u.Nodes, versionCopyView)}
	}
	return out
}

func modelVersionView(v catalog.Version) client.ModelVersion {
	return client.ModelVersion{Digest: v.Digest, Bytes: v.Bytes, Files: v.Files, Pushed: v.Pushed, Source: v.Origin(), Run: versionRunView(v.Run)}
}

func versionCopyView(n weights.NodeStatus) client.VersionCopy {
	return client.VersionCopy{Node: n.Node, Name: n.Name, State: string(n.State), Bytes: n.Bytes, Source: n.Source, Reason: n.Reason}
}
