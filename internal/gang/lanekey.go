package gang

import (
	"strconv"
	"strings"
)

// laneKeySeparator cannot occur in the name of a model, template or tenant.
const laneKeySeparator = "|"

// sizeSeparator cannot occur in those names either. With load_together, it joins the template and the gang's GPU
// count, as in "sglang*16".
const sizeSeparator = "*"

// LoadedTogether describes a lane whose runner holds a part of a model that spans all members of a gang.
type LoadedTogether struct {
	// First is the lane of member 0. It is the same for all of these lanes.
	First LaneID `json:"first"`
	// Member is the lane's member index in each gang that it serves, and Members is the size of those gangs.
	Member  int `json:"member"`
	Members int `json:"members"`
}

// LaneKey identifies the warm lanes that the gang can reuse: those of its model and
// template and, with reuse = "tenant", of its tenant and profile. With load_together, they must also have been
// loaded for as many GPUs. It is empty if there is no model.
func (s *Spec) LaneKey() string {
	template := s.Template
	if s.LoadTogether {
		template = templateOfSize(template, s.GPUs)
	}
	return laneKey(s.Model, template, s.Tenant, s.Reuse, s.Profile)
}

func templateOfSize(template string, gpus int) string {
	return template + sizeSeparator + strconv.Itoa(gpus)
}

// LaneKey is the Spec.LaneKey of the gangs that can reuse the lane.
func (l *Lane) LaneKey() string { return l.LaneKeyOf(l.Model) }

// LoadKey identifies a load time: that of a model on one template.
func (s *Spec) LoadKey() string { return LoadKey(s.Model, s.Template) }

// LoadKey is the Spec.LoadKey of a model and template.
func LoadKey(model, template string) string { return laneKey(model, template, "", ReuseAny, "") }

// LoadKeyOfLaneKey returns the Spec.LoadKey of the lanes of a key.
func LoadKeyOfLaneKey(key string) string {
	model, rest, _ := strings.Cut(key, laneKeySeparator)
	template, _, private := strings.Cut(rest, laneKeySeparator)
	template, _, sized := strings.Cut(template, sizeSeparator)
	if !private && !sized {
		return key
	}
	return LoadKey(model, template)
}

func laneKey(model, template, tenant string, reuse Reuse, profile Profile) string {
	switch {
	case model == "":
		return ""
	case profile != "":
		return strings.Join([]string{model, template, tenant, string(profile)}, laneKeySeparator)
	case reuse == ReuseTenant:
		return model + laneKeySeparator + template + laneKeySeparator + tenant
	case template == "" || template == model:
		return model
	}
	return model + laneKeySeparator + template
}

// KeepsWeights reports whether lanes with this key keep their model loaded between gangs. Lanes with a Profile do not.
func KeepsWeights(key string) bool { return strings.Count(key, laneKeySeparator) < 3 }

// ModelOfLaneKey returns the model that the lanes of a key have loaded.
func ModelOfLaneKey(key string) string {
	model, _, _ := strings.Cut(key, laneKeySeparator)
	return model
}

// LanesPerLoadOfKey is the Spec.LanesPerLoad of the gangs whose lanes have this key and width.
func LanesPerLoadOfKey(key string, width int) int {
	_, rest, _ := strings.Cut(key, sizeSeparator)
	size, _, _ := strings.Cut(rest, laneKeySeparator)
	gpus, _ := strconv.Atoi(size) // 0 without load_together
	return max(1, gpus/max(1, width))
}
