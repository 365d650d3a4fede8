package templates

// Parking holds the settings of one version of a template that decide the size of its lanes. They are not part of a
// gang's specification, because they must match the version that a lane is opened from.
type Parking struct {
	Version uint64
	// Bytes is park_memory, and NodeMemoryPercent is gangd_node_memory_percent.
	Bytes             int64
	NodeMemoryPercent int
	// memoryMiB is the task's memory, and memoryPerGPUMiB is gangd_memory_per_gpu.
	memoryMiB, memoryPerGPUMiB int
}

// TemplateMiB returns the memory that the template gives a lane.
func (p Parking) TemplateMiB(gpus int) int { return max(p.memoryMiB, gpus*p.memoryPerGPUMiB) }

// RanksMiB returns the least memory of a lane, which leaves out park_memory.
func (p Parking) RanksMiB(gpus int) int {
	return max(p.memoryMiB-int(p.Bytes>>20), gpus*p.memoryPerGPUMiB)
}

func (t *template) updateParking(parking Parking) {
	if parking.Version >= t.parking.Version {
		t.parking = parking
	}
}

// Parking returns the settings of a version, if they are known. Version 0 selects the newest that was read.
func (r *Registry) Parking(name string, version uint64) (parking Parking, ok bool) {
	tmpl := r.byName[name]
	if tmpl == nil || tmpl.parking.Version == 0 || version != 0 && version != tmpl.parking.Version {
		return Parking{}, false
	}
	return tmpl.parking, true
}
