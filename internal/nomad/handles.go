package nomad

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/handle"
)

// handleJobWire is a job as Nomad returns it. api.Job would round the large integers in a task's config.
type handleJobWire struct {
	Namespace, ID, Name, ParentID, Region, Type string
	CreateIndex, JobModifyIndex                 uint64
	SubmitTime                                  int64
	Stop                                        bool
	Payload                                     []byte
	Meta                                        map[string]string
	ParameterizedJob                            *struct{ MetaOptional []string }
	TaskGroups                                  []handleGroupWire
}

type handleGroupWire struct {
	Name               string
	Count              int
	Meta               map[string]string
	Networks, Services []struct{}
	Volumes            map[string]struct{}
	Tasks              []handleTaskWire
}

type handleTaskWire struct {
	Name, Driver, User             string
	Config                         exactObject
	Meta, Env                      map[string]string
	Artifacts, Templates, Services []struct{}
	Vault                          *struct{}
	Resources                      struct {
		CPU, Cores, MemoryMB int
		Devices, Networks    []struct{}
	}
}

// exactObject is a JSON object whose numbers are json.Number.
type exactObject map[string]any

// UnmarshalJSON implements json.Unmarshaler.
func (o *exactObject) UnmarshalJSON(text []byte) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	return decoder.Decode((*map[string]any)(o))
}

func (w handleJobWire) job() handle.Job {
	j := handle.Job{
		Namespace: w.Namespace, ID: w.ID, Name: w.Name, ParentID: w.ParentID, Region: w.Region, Type: w.Type,
		CreateIndex: w.CreateIndex, Index: w.JobModifyIndex, Submitted: time.Unix(0, w.SubmitTime).UnixMilli(), Payload: w.Payload,
		Stopped: w.Stop || !slices.ContainsFunc(w.TaskGroups, func(g handleGroupWire) bool { return g.Count > 0 }),
	}
	for _, g := range w.TaskGroups {
		for _, t := range g.Tasks {
			meta := make(map[string]string)
			if w.ParameterizedJob != nil {
				for _, key := range w.ParameterizedJob.MetaOptional {
					meta[key] = ""
				}
			}
			maps.Copy(meta, w.Meta)
			maps.Copy(meta, g.Meta)
			maps.Copy(meta, t.Meta)
			j.Tasks = append(j.Tasks, handle.Task{
				Group: g.Name, Name: t.Name, Count: g.Count, CPUMHz: t.Resources.CPU, MemoryMiB: t.Resources.MemoryMB, Blocks: g.blocksOf(t),
				Definition: handle.Definition{Driver: t.Driver, Config: t.Config, Meta: meta},
			})
		}
	}
	return j
}

// blocksOf returns the sorted names of the optional blocks and attributes that a task or its group sets.
func (g handleGroupWire) blocksOf(t handleTaskWire) []string {
	present := map[string]bool{
		"artifact": len(t.Artifacts) > 0, "cores": t.Resources.Cores > 0, "device": len(t.Resources.Devices) > 0, "env": len(t.Env) > 0,
		"network": len(g.Networks)+len(t.Resources.Networks) > 0, "service": len(g.Services)+len(t.Services) > 0,
		"template": len(t.Templates) > 0, "user": t.User != "", "vault": t.Vault != nil, "volume": len(g.Volumes) > 0,
	}
	maps.DeleteFunc(present, func(_ string, has bool) bool { return !has })
	return slices.Sorted(maps.Keys(present))
}

// Handles reads handle jobs, the Nomad jobs that represent gangs, in any namespace.
type Handles struct{ client *Client }

// Handles returns a Handles that uses c.
func (c *Client) Handles() Handles { return Handles{c} }

func (h Handles) get(ctx context.Context, namespace, path string, into any) error {
	opts, cancel := queryOptions(ctx, requestTimeout)
	defer cancel()
	opts.Namespace = namespace
	_, err := h.client.api.Raw().Query(path, into, opts)
	if isNotFound(err) {
		err = handle.ErrNotFound
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return nil
}

// Allocation returns an allocation with its version of the job. The error wraps handle.ErrNotFound if the allocation
// does not exist or the token may not read it.
func (h Handles) Allocation(ctx context.Context, id string) (handle.Allocation, error) {
	var w struct {
		ID, NodeID, NodeName, DesiredStatus string
		Job                                 handleJobWire
	}
	if _, valid := parseID(id); !valid {
		return handle.Allocation{}, handle.ErrNotFound
	}
	err := h.get(ctx, allNamespaces, "/v1/allocation/"+id, &w)
	return handle.Allocation{ID: w.ID, NodeID: w.NodeID, NodeName: w.NodeName, Stopping: w.DesiredStatus != api.AllocDesiredStatusRun, Job: w.Job.job()}, err
}

// Versions returns the versions of a job that Nomad retains, or handle.ErrNotFound.
func (h Handles) Versions(ctx context.Context, namespace, job string) ([]handle.Job, error) {
	var w struct{ Versions []handleJobWire }
	if err := h.get(ctx, namespace, "/v1/job/"+url.PathEscape(job)+"/versions", &w); err != nil {
		return nil, err
	}
	versions := make([]handle.Job, len(w.Versions))
	for i, v := range w.Versions {
		versions[i] = v.job()
	}
	return versions, nil
}

// Jobs returns a summary of each job in a namespace, keyed by job ID.
func (h Handles) Jobs(ctx context.Context, namespace string) (map[string]handle.Summary, error) {
	jobs := make(map[string]handle.Summary)
	_, err := listPages(ctx, api.QueryOptions{Namespace: namespace}, func(opts *api.QueryOptions) (*api.QueryMeta, error) {
		var page []struct {
			ID, Status     string
			JobModifyIndex uint64
		}
		meta, err := h.client.api.Raw().Query("/v1/jobs", &page, opts)
		for _, j := range page {
			jobs[j.ID] = handle.Summary{Index: j.JobModifyIndex, Dead: j.Status == "dead"}
		}
		return meta, err
	})
	if err != nil {
		return nil, fmt.Errorf("list the jobs of namespace %s: %w", namespace, err)
	}
	return jobs, nil
}

// Draining returns the IDs of the draining nodes.
func (h Handles) Draining(ctx context.Context) (map[string]bool, error) {
	var nodes []struct {
		ID    string
		Drain bool
	}
	err := h.get(ctx, "", "/v1/nodes", &nodes)
	draining := make(map[string]bool)
	for _, n := range nodes {
		if n.Drain {
			draining[n.ID] = true
		}
	}
	return draining, err
}

// Replace makes Nomad stop an allocation and place another, without using a reschedule attempt.
func (h Handles) Replace(ctx context.Context, namespace, allocation string) error {
	opts, cancel := queryOptions(ctx, requestTimeout)
	defer cancel()
	opts.Namespace = namespace
	if _, err := h.client.api.Allocations().Stop(&api.Allocation{ID: allocation}, opts); err != nil {
		return fmt.Errorf("stop allocation %s, which needs alloc-lifecycle in namespace %s: %w", allocation, namespace, err)
	}
	return nil
}

// Revive makes Nomad evaluate a dead job. It stops the job's last allocation again, which needs no permission to submit jobs.
func (h Handles) Revive(ctx context.Context, namespace, job string) error {
	var allocations []struct{ ID string }
	if err := h.get(ctx, namespace, "/v1/job/"+url.PathEscape(job)+"/allocations", &allocations); err != nil || len(allocations) == 0 {
		return err
	}
	return h.Replace(ctx, namespace, allocations[0].ID)
}
