package console

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// GPUMap describes what each GPU is doing. GPUs with the same use share one entry in Uses.
type GPUMap struct {
	Nodes []MapNode `json:"nodes" jsonschema:"For a tenant, only the nodes that run its gangs"`
	Uses  []GPUUse  `json:"uses"`
}

// MapNode is a node of a GPUMap.
type MapNode struct {
	Name        string    `json:"name"`
	ID          string    `json:"id,omitempty" jsonschema:"Present if the name is not unique"`
	Domains     []string  `json:"domains,omitempty"`
	State       string    `json:"state,omitempty" jsonschema:"Hidden from tenants"`
	Why         string    `json:"why,omitempty"`
	ReservedFor []string  `json:"reserved_for,omitempty" jsonschema:"Tenants for which an active window reserves the node; hidden from tenants"`
	GPUModel    string    `json:"gpu_model,omitempty"`
	GPUs        []int     `json:"gpus" jsonschema:"For each GPU, its index in uses"`
	Load        []GPULoad `json:"load,omitempty" jsonschema:"For each GPU, its utilization in percent, memory use in MiB, temperature in Celsius and power in watts; -1 if unknown or hidden"`
}

// GPULoad is a GPU's telemetry in a compact form: utilization in percent, memory in MiB, degrees Celsius and watts.
type GPULoad [4]int

// gpuLoads returns the telemetry of each of a node's GPUs, or nil if the node has no samples. A tenant sees only the
// samples taken while its own gangs ran.
func (s *Snapshot) gpuLoads(n *client.NodeStatus, tenant string) []GPULoad {
	if n.Telemetry == nil {
		return nil
	}
	out := make([]GPULoad, len(n.GPUs))
	for i := range n.GPUs {
		gpu := &n.GPUs[i]
		out[i] = GPULoad{-1, -1, -1, -1}
		g := s.placed[gang.ID(gpu.Gang)]
		t := gpu.Telemetry
		if t == nil || tenant != "" && (g == nil || g.Tenant != tenant || !gpu.TelemetryOfGang) {
			continue
		}
		for j, value := range [...]*int{t.Percent, t.MemoryMiB, t.Celsius, t.Watts} {
			if value != nil {
				out[i][j] = *value
			}
		}
	}
	return out
}

// GPUUse is the occupant and health of a GPU.
type GPUUse struct {
	State  string `json:"state" jsonschema:"running, starting, stopping, warm, free, other_job, unavailable or hidden"`
	Health string `json:"health,omitempty" jsonschema:"quarantined, unhealthy, node_not_ready or recent_faults; absent if healthy, and for tenants"`
	Gang   string `json:"gang,omitempty"`
	Tenant string `json:"tenant,omitempty"`
	Model  string `json:"model,omitempty"`
}

// Document is an encoded response.
type Document struct{ JSON, Gzip []byte }

func encode(value any) (Document, error) {
	plain, err := json.Marshal(value)
	if err != nil {
		return Document{}, err
	}
	var compressed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&compressed, gzip.BestSpeed) // the level is valid
	_, err = w.Write(plain)
	err = errors.Join(err, w.Close())
	return Document{plain, compressed.Bytes()}, err
}

// Map returns a tenant's encoded GPUMap.
func (s *Snapshot) Map(tenant string) (Document, error) {
	if tenant == "" {
		return s.fullMap()
	}
	return encode(s.gpuMap(tenant))
}

func (s *Snapshot) gpuMap(tenant string) GPUMap {
	out := GPUMap{Nodes: []MapNode{}, Uses: []GPUUse{}}
	indexes := make(map[GPUUse]int)
	nameCounts := make(map[string]int, len(s.nodes))
	for i := range s.nodes {
		nameCounts[s.nodes[i].Name]++
	}
	for i := range s.nodes {
		n := &s.nodes[i]
		if len(n.GPUs) == 0 || tenant != "" && !s.hostsTenant(n, tenant) {
			continue
		}
		node := MapNode{Name: cmp.Or(n.Name, n.ID), Domains: n.Domains, GPUModel: n.GPUs[0].Model, GPUs: make([]int, len(n.GPUs)), Load: s.gpuLoads(n, tenant)}
		if nameCounts[n.Name] > 1 {
			node.ID = n.ID
		}
		if tenant == "" {
			node.State = string(n.State)
			node.ReservedFor = n.ReservedFor
			node.Why = gang.WithoutQuotes(n.Why) // viewerResponse cannot filter the compressed document, which viewers get too
		}
		for j := range n.GPUs {
			use := s.gpuUse(n, &n.GPUs[j]).seenBy(tenant)
			index, known := indexes[use]
			if !known {
				index = len(out.Uses)
				indexes[use] = index
				out.Uses = append(out.Uses, use)
			}
			node.GPUs[j] = index
		}
		out.Nodes = append(out.Nodes, node)
	}
	return out
}

func (s *Snapshot) hostsTenant(n *client.NodeStatus, tenant string) bool {
	return slices.ContainsFunc(n.GPUs, func(gpu client.GPUStatus) bool {
		g := s.placed[gang.ID(gpu.Gang)]
		return g != nil && g.Tenant == tenant
	})
}

func (u GPUUse) seenBy(tenant string) GPUUse {
	switch tenant {
	case "":
		return u
	case u.Tenant:
		u.Health = ""
		return u
	}
	return GPUUse{State: "hidden"}
}

func (s *Snapshot) gpuUse(n *client.NodeStatus, gpu *client.GPUStatus) GPUUse {
	use := GPUUse{State: "free", Health: s.gpuHealth(n, gpu), Gang: gpu.Gang}
	switch g := s.placed[gang.ID(gpu.Gang)]; {
	case g != nil:
		use.State = activity(g.State)
		use.Tenant = g.Tenant
		use.Model = g.Model
	case gpu.Gang != "": // the gang was requeued or archived
		use.State = "stopping"
	case gpu.Job != "":
		use.State = "other_job"
	case !gpu.Healthy || n.State != client.NodeReady:
		use.State = "unavailable"
	case gpu.Lane != "":
		use.State = "warm"
		use.Model = s.warmModels[gang.LaneID(gpu.Lane)]
	}
	return use
}

func activity(state gang.State) string {
	switch state {
	case gang.Running:
		return "running"
	case gang.Launching:
		return "starting"
	}
	return "stopping"
}

func (s *Snapshot) gpuHealth(n *client.NodeStatus, gpu *client.GPUStatus) string {
	switch {
	case s.quarantined[gpu.UUID]:
		return "quarantined"
	case !gpu.Healthy && gpu.Job == "":
		return "unhealthy"
	case n.State != client.NodeReady:
		return "node_not_ready"
	case gpu.Faults > 0:
		return "recent_faults"
	}
	return ""
}
