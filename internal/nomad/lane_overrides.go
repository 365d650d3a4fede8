package nomad

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// labelPrefix starts the labels of a gang's volumes and ports, to distinguish them from its template's.
const labelPrefix = "gangd_"

// applyOverrides applies a gang's overrides to a lane's task group. Gangs with equal profiles share lanes, so
// gang.Overrides.Profile must cover every field that this function reads. No unvalidated text from a tenant may enter
// the job, because Nomad interpolates the job with the lane's identity.
func applyOverrides(group *api.TaskGroup, o *gang.Overrides) {
	if o == nil {
		return
	}
	task := group.Tasks[0]
	// The template may no longer allow one of the volumes. None is added then, and the keeper refuses the gang.
	if settings, _ := taskconfig.Parse(task.Config); settings.Overrides.CheckVolumes(o) == nil {
		addVolumes(group, o)
	}
	addPorts(group, o.Ports)
	if o.Jobspec != nil {
		addNodeVariables(task)
		setKillTimeout(task, time.Duration(o.Jobspec.KillTimeoutMillis)*time.Millisecond)
	}
	if o.Image != "" {
		task.Config["image"] = o.Image
	}
	if o.Processes != "" {
		task.Config["processes"] = o.Processes
	}
	overrideResources(task.Resources, o)
}

// uniqueVariable matches the Nomad variables whose values differ between lanes.
var uniqueVariable = regexp.MustCompile(`NOMAD_(SHORT_)?(ALLOC|JOB|JOB_PARENT)_(ID|NAME)`)

// markSingleUse keeps a lane from being reused for another gang if the two gangs would then share something. That is
// the case if the job has ports or services, or makes Nomad insert an allocation or job ID into paths or files.
func markSingleUse(job *api.Job) {
	group := job.TaskGroups[0]
	hasPorts := func(n *api.NetworkResource) bool { return len(n.ReservedPorts)+len(n.DynamicPorts) > 0 }
	if slices.ContainsFunc(slices.Concat(group.Networks, group.Tasks[0].Resources.Networks), hasPorts) ||
		len(group.Services)+len(group.Tasks[0].Services) > 0 || uniqueVariable.Match(gang.Encode(job)) {
		job.Meta[taskconfig.MetaSingleUse] = "true"
	}
}

// scaleResources applies the template's CPU and memory per GPU.
func scaleResources(r *api.Resources, perGPU gang.Need, req LaneRequest) {
	if n := req.Overrides.ScaleNeed(needOf(r), perGPU, len(req.UUIDs)); n != needOf(r) {
		r.CPU = new(n.CPUMHz)
		r.MemoryMB = new(n.MemoryMiB)
		if value(r.MemoryMaxMB) > 0 {
			r.MemoryMaxMB = new(max(*r.MemoryMaxMB, n.MemoryMiB))
		}
	}
}

// addMemory changes the reservation, and also the limit if the template sets one.
func addMemory(r *api.Resources, mib int) {
	if mib == 0 {
		return
	}
	r.MemoryMB = new(value(r.MemoryMB) + mib)
	if value(r.MemoryMaxMB) > 0 {
		r.MemoryMaxMB = new(*r.MemoryMaxMB + mib)
	}
}

func overrideResources(r *api.Resources, o *gang.Overrides) {
	n := o.Need(needOf(r))
	if o.Resources.CPUMHz > 0 || o.Resources.Cores > 0 {
		r.CPU = new(n.CPUMHz)
		r.Cores = new(n.Cores)
	}
	if o.Resources.CPUMHz > 0 {
		r.NUMA = nil // a numa block requires cores
	}
	if o.Resources.MemoryMiB > 0 {
		r.MemoryMB = new(n.MemoryMiB)
		r.MemoryMaxMB = nil
		if value(r.SecretsMB) >= n.MemoryMiB {
			r.SecretsMB = nil // Nomad rejects a secrets directory that is as large as the task's memory
		}
	}
	if o.MemoryMaxMiB > 0 {
		r.MemoryMaxMB = new(max(o.MemoryMaxMiB, n.MemoryMiB)) // the template's memory may have been raised above the gang's maximum
	}
}

// addVolumes mounts each volume at a fixed path. The gang's destinations never enter the job.
func addVolumes(group *api.TaskGroup, o *gang.Overrides) {
	task := group.Tasks[0]
	for _, v := range o.Requirements().Volumes {
		if group.Volumes == nil {
			group.Volumes = make(map[string]*api.VolumeRequest)
		}
		label := labelPrefix + v.Name
		access, attachment := o.VolumeModes(v.Name)
		group.Volumes[label] = &api.VolumeRequest{
			Name: label, Type: "host", Source: v.Name, AccessMode: access, AttachmentMode: attachment,
			ReadOnly: v.ReadOnly && access != gang.AccessWriter, // Nomad never places a read-only request in this mode; the mount is still read-only
		}
		task.VolumeMounts = append(task.VolumeMounts, &api.VolumeMount{Volume: &label, Destination: new(gang.VolumePath(v.Name)), ReadOnly: &v.ReadOnly})
	}
}

// dropVolumeModes adapts a lane to Nomad before 1.10, which rejects modes on host volumes. Those versions have only
// static host volumes, whose modes later versions ignore.
func dropVolumeModes(group *api.TaskGroup) {
	for _, m := range group.Tasks[0].VolumeMounts {
		if v := group.Volumes[value(m.Volume)]; v != nil && strings.HasPrefix(v.Name, labelPrefix) {
			v.AccessMode = ""
			v.AttachmentMode = ""
			v.ReadOnly = value(m.ReadOnly)
		}
	}
}

// addPorts makes Nomad reserve the ports and pass their numbers in the task's environment.
func addPorts(group *api.TaskGroup, ports map[string]int) {
	if len(ports) == 0 {
		return
	}
	task := group.Tasks[0]
	if task.Env == nil {
		task.Env = make(map[string]string)
	}
	if len(group.Networks) == 0 {
		group.Networks = []*api.NetworkResource{{Mode: "host"}}
	}
	network := group.Networks[0]
	for _, name := range slices.Sorted(maps.Keys(ports)) {
		port := api.Port{Label: labelPrefix + name, Value: ports[name]}
		task.Env[gang.PortPrefix+name] = strconv.Itoa(port.Value)
		if port.Value == 0 {
			network.DynamicPorts = append(network.DynamicPorts, port)
			task.Env[gang.PortPrefix+name] = "${NOMAD_PORT_" + port.Label + "}"
		} else if !reservesPort(slices.Concat(group.Networks, task.Resources.Networks), port.Value) { // Nomad rejects duplicates
			network.ReservedPorts = append(network.ReservedPorts, port)
		}
	}
}

func reservesPort(networks []*api.NetworkResource, port int) bool {
	return slices.ContainsFunc(networks, func(n *api.NetworkResource) bool {
		return slices.ContainsFunc(n.ReservedPorts, func(p api.Port) bool { return p.Value == port })
	})
}
