package jobspec

import (
	"cmp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/gpumodel"
)

const needsDevice = `a gang needs GPUs: add device "nvidia/gpu" { count = N } to resources, or run the job with Nomad`

func (t *translation) translateResources(task block) {
	all := task.takeBlocks("Resources", "")
	if len(all) == 0 {
		task.refuse("", needsDevice)
	}
	for _, r := range all {
		for _, amount := range []struct{ field, attribute string }{{"CPU", gang.OverrideCPU}, {"Cores", "cores"}} {
			if n := take[int](r, amount.field); n != 0 {
				t.set(amount.attribute, n, r.pathOf(amount.field))
			}
		}
		for _, field := range []string{"MemoryMB", "MemoryMaxMB"} {
			if n := take[int](r, field); n < 0 {
				r.refuse(field, "a gang's memory needs a limit: set a positive number")
			} else if n > 0 {
				t.set(hclName(field), mebibytes(n), r.pathOf(field))
			}
		}
		for _, network := range r.takeBlocks("Networks", "") {
			t.translateNetwork(network)
		}
		switch devices := r.takeBlocks("Devices", "Name"); len(devices) {
		case 0:
			r.refuse("", needsDevice)
		case 1:
			t.translateDevice(devices[0])
		default:
			r.refuse("Devices", "a gang requests one kind of GPU: keep one block; it gets the node's RDMA devices without one")
		}
		r.finish()
	}
}

// translateDevice translates a device request, whose name is TYPE, VENDOR/TYPE or VENDOR/TYPE/MODEL.
func (t *translation) translateDevice(d block) {
	name := strings.SplitN(d.takeString("Name"), "/", 3)
	if len(name) == 1 {
		name = []string{"nvidia", name[0]}
	}
	if name[1] != "gpu" || name[0] != "nvidia" && name[0] != "gangd" {
		d.refuse("", `not supported: gangd schedules only "nvidia/gpu"`)
	} else if len(name) == 3 {
		t.setGPUModel(name[2], d)
	}
	count := 1
	if d.fields["Count"] != nil {
		count = take[int](d, "Count")
	}
	if count < 1 || count > gang.MaxGPUs || t.members > gang.MaxGPUs {
		d.refuse("Count", "a gang has between 1 and %d GPUs", gang.MaxGPUs)
	}
	t.set("gpus", t.members*count, d.pathOf(""))
	t.set("gpus_per_node", count, d.pathOf("Count"))
	for _, b := range d.takeBlocks("Constraints", "") {
		t.translateDeviceConstraint(readConstraint(b), b)
	}
	d.finish()
}

func (t *translation) translateDeviceConstraint(c gang.Constraint, b block) {
	switch {
	case c.Attribute == "${device.attr.memory}" && c.Operator == ">=":
		t.setUnlessMeta("gpu_memory", strings.ReplaceAll(c.Value, " ", ""), b)
	case c.Attribute == "${device.model}" && slices.Contains([]string{"=", "==", "is"}, c.Operator):
		t.setGPUModel(c.Value, b)
	default:
		b.refuse("", "not supported: a device can require ${device.attr.memory} with >=, or ${device.model} with =")
	}
}

func (t *translation) setGPUModel(product string, b block) {
	model := gpumodel.FromProduct(product)
	if model == "" && t.attributes["gpu"] == nil {
		b.refuse("", "%q does not identify a GPU model: set the meta key gangd_gpu to one that `gangd nodes` shows", product)
	}
	t.setUnlessMeta("gpu", model, b)
}

func (t *translation) setUnlessMeta(attribute, value string, b block) {
	if t.attributes[attribute] != nil {
		b.note("", "not used: %s takes precedence", t.origins[attribute])
		return
	}
	t.set(attribute, value, b.pathOf(""))
}

func (t *translation) translateNetwork(n block) {
	if mode := n.takeString("Mode"); mode != "" && mode != "host" {
		n.refuse("Mode", "%q is not supported: %s", mode, useHostNetwork)
	}
	for _, port := range append(n.takeBlocks("ReservedPorts", "Label"), n.takeBlocks("DynamicPorts", "Label")...) {
		static := take[int](port, "Value")
		to := max(take[int](port, "To"), 0)
		if static != 0 && to != 0 && static != to {
			port.refuse("To", "a gang uses the node's network, so it cannot map port %d to %d: remove static or to", static, to)
		} else if static == 0 && to != 0 {
			port.note("To", "a gang uses the node's network, so it reserves port %d there", to)
		}
		t.ports[notInVariable.ReplaceAllString(port.takeString("Label"), "_")] = cmp.Or(static, to)
		t.origins[gang.OverridePorts] = n.pathOf("")
		port.finish()
	}
	n.finish()
}
