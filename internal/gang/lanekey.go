package gang

import (
	"strconv"
	"strings"
)

// laneKeySeparator cannot occur in the name of a model, template or tenant.
const laneKeySeparator = "|"

// sizeSeparator joins the template and the gang's GPU count in the lane key of a gang with load_together, as in
// "sglang*16". Like laneKeySeparator, it cannot occur in a name.
const sizeSeparator = "*"

// LoadedTogether describes a lane whose runner holds a part of a model that spans all members of a gang.
type LoadedTogether struct {
	// First is the lane of member 0. All lanes that hold a part of the model have the same First.
	First LaneID `json:"first"`
	// Member is the lane's member index in each gang that it serves. Members is the number of members of those gangs.
	Member  int `json:"member"`
	Members int `json:"members"`
}

// LaneKey returns a key that identifies the warm lanes that the gang can reuse, or "" if the gang has no model.
//
// The key consists of the model and the template. With reuse = "tenant", it also has the tenant and any profile. With
// load_together, it also has the gang's GPU count.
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

// LaneKey returns the Spec.LaneKey of the gangs that can reuse the lane.
func (l *Lane) LaneKey() string { return l.LaneKeyOf(l.Model) }

// LoadKey returns the key under which load times are recorded. It identifies the gang's model and template.
func (s *Spec) LoadKey() string { return LoadKey(s.Model, s.Template) }

// LoadKey returns the Spec.LoadKey of the gangs with this model and template.
func LoadKey(model, template string) string { return laneKey(model, template, "", ReuseAny, "") }

// LoadKeyOfLaneKey returns the Spec.LoadKey of the gangs that have this lane key.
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

// ModelOfLaneKey returns the model in a lane key.
func ModelOfLaneKey(key string) string {
	model, _, _ := strings.Cut(key, laneKeySeparator)
	return model
}

// LanesPerLoadOfKey returns the Spec.LanesPerLoad of the gangs whose lanes have this key and laneGPUs GPUs each.
func LanesPerLoadOfKey(key string, laneGPUs int) int {
	_, rest, _ := strings.Cut(key, sizeSeparator)
	size, _, _ := strings.Cut(rest, laneKeySeparator)
	gpus, _ := strconv.Atoi(size) // 0 without load_together
	return max(1, gpus/max(1, laneGPUs))
}
