package gang

import "strings"

// laneKeySeparator cannot occur in the name of a model, template or tenant.
const laneKeySeparator = "|"

// LaneKey identifies the warm lanes that the gang can reuse: those of its model and
// template and, with reuse = "tenant", of its tenant and profile. It is empty if there is no model.
func (s *Spec) LaneKey() string { return laneKey(s.Model, s.Template, s.Tenant, s.Reuse, s.Profile) }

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
	if !private {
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

// KeepsWeights is false for the key of lanes with a Profile, in which nothing stays loaded.
func KeepsWeights(key string) bool { return strings.Count(key, laneKeySeparator) < 3 }

// ModelOfLaneKey returns the model that the lanes of a key have loaded.
func ModelOfLaneKey(key string) string {
	model, _, _ := strings.Cut(key, laneKeySeparator)
	return model
}
