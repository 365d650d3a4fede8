package api

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// specView converts a specification to its API type. It omits the values of secrets.
func specView(s gang.Spec) client.Spec {
	return client.Spec{
		Version:         s.Version,
		Name:            s.Name,
		Template:        s.Template,
		Tenant:          s.Tenant,
		Tier:            s.Tier,
		Submitter:       s.Submitter,
		User:            s.User,
		Labels:          s.Labels,
		GPUs:            s.GPUs,
		GPUsPerNode:     s.GPUsPerNode,
		GPU:             s.GPU,
		GPUMemoryMiB:    s.GPUMemoryMiB,
		Topology:        client.Topology{Require: s.Topology.Require, Prefer: s.Topology.Prefer, Segment: s.Topology.Segment},
		Nodes:           s.Nodes,
		Estimate:        s.Estimate,
		LostAfter:       s.LostAfter,
		IdleTimeout:     s.IdleTimeout,
		MaxRun:          s.MaxRun,
		ReadyTimeout:    s.ReadyTimeout,
		MemberResources: client.MemberResources{CPUMHz: s.MemberNeed.CPUMHz, Cores: s.MemberNeed.Cores, MemoryMiB: s.MemberNeed.MemoryMiB},
		InfraRetries:    s.InfraRetries,
		Elastic:         convertAll(s.Elastic, sizeView),
		Model:           s.Model,
		Pins:            convertAll(s.Pins, pinView),
		ImageWarning:    s.ImageWarning,
		Checkpoint:      convertOptional(s.Checkpoint, checkpointView),
		Timeouts:        client.HangTimeouts(s.Timeouts),
		Pinned:          s.Pinned,
		Reuse:           string(s.ReuseScope()),
		Params:          s.Params,
		Inputs:          filesView(s.Inputs),
		Array:           s.Array,
		After:           convertAll(s.After, dependencyView),
		Video:           s.Video,
		Overrides:       convertOptional(s.Overrides, overridesView),
		Source:          (*client.Source)(s.Source),

		MembersPerNode:    s.MembersPerNode,
		EndWithMemberZero: s.EndWithMemberZero,
		NoProgramRetry:    s.NoProgramRetry,
	}
}

func overridesView(o gang.Overrides) client.Overrides {
	return client.Overrides{
		Command: o.Command, Args: o.Args, Env: o.Env, SecretNames: o.SecretEnv.Names(), Files: filesView(o.Files), WorkDir: o.WorkDir,
		Image: o.Image, Resources: client.MemberResources(o.Resources), MemoryMaxMiB: o.MemoryMaxMiB, Processes: o.Processes, Ports: o.Ports,
		Project:       convertAll(o.Project, artifactView),
		Setup:         o.Setup,
		Literal:       o.Literal,
		SpawnsWorkers: o.SpawnsWorkers,
		Constraints:   convertAll(o.Constraints, func(c gang.Constraint) client.Constraint { return client.Constraint(c) }),
		Volumes:       convertAll(o.Volumes, volumeView), Jobspec: convertOptional(o.Jobspec, jobspecView),
	}
}

func volumeView(v gang.Volume) client.Volume { return client.Volume(v) }

func jobspecView(j gang.Jobspec) client.Jobspec {
	files := convertAll(j.Files, func(f gang.JobspecFile) client.JobspecFile { return client.JobspecFile(f) })
	return client.Jobspec{
		Interpolated: j.Interpolated, KillSignal: j.KillSignal, KillTimeoutMillis: j.KillTimeoutMillis,
		Env: j.Env, Files: files, Binds: convertAll(j.Binds, volumeView), User: string(j.User), Chroot: j.Chroot,
		ShareNodes: j.ShareNodes, IndexFromArray: j.IndexFromArray, OmitWorkerEnv: j.OmitWorkerEnv, KeepEnv: j.KeepEnv,
	}
}

func filesView(files map[string]gang.Artifact) map[string]client.Artifact {
	out := make(map[string]client.Artifact, len(files))
	for name, a := range files {
		out[name] = artifactView(a)
	}
	return out
}

func sizeView(s gang.Size) client.Size { return client.Size{GPUs: s.GPUs, Run: s.Run} }

func checkpointView(c gang.Checkpoint) client.Checkpoint {
	return client.Checkpoint{
		Every: c.Every, Cost: c.Cost, Restore: c.Restore, StallTimeout: c.StallTimeout, Retain: c.Retain, ResumeFrom: string(c.ResumeFrom),
		Signal: c.Signal, StopSignal: c.StopSignal, Settle: c.Settle, Layout: c.Layout, Keep: c.Keep, Marker: c.Marker,
	}
}

func pinView(p gang.Pin) client.Pin {
	return client.Pin{Kind: string(p.Kind), Name: p.Name, Digest: p.Digest, Bytes: p.Bytes}
}

func dependencyView(d gang.Dependency) client.Dependency { return client.Dependency(d) }
