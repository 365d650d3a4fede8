package gang

import "strings"

// MaxParkedModels limits the models that a lane keeps in host RAM in addition to its active model.
const MaxParkedModels = 16

// Parking describes the host RAM of a lane whose runner can switch models.
type Parking struct {
	// BudgetBytes is the lane's RAM for models.
	BudgetBytes int64
	// ActiveBytes is the size of the active model's copy in host RAM. It counts toward the budget.
	ActiveBytes int64
	// Models are the other models in RAM.
	Models []ParkedModel
	// Slots is the estimated number of models that fit in addition to the active one. It includes the entries of Models.
	Slots int
}

// ParkedModel is a model in a lane's host RAM.
type ParkedModel struct {
	// Model is a Spec.Model.
	Model string `json:"model"`
	// Bytes is the model's size in RAM. While Loading is true, it is the space that is reserved for the model.
	Bytes   int64 `json:"bytes"`
	Loading bool  `json:"loading,omitempty"`
}

// UsedBytes returns the part of the budget that is in use.
func (p *Parking) UsedBytes() int64 {
	used := p.ActiveBytes
	for _, m := range p.Models {
		used += m.Bytes
	}
	return used
}

// FamilyOfLaneKey returns the same value for all lane keys between which a lane can switch. Such keys have the same
// template and, with reuse = "tenant", the same tenant.
func FamilyOfLaneKey(key string) string {
	model, rest, hasTemplate := strings.Cut(key, laneKeySeparator)
	if !hasTemplate {
		return model
	}
	return rest
}

// LaneKeyOf returns the key that the lane would have after switching to a model.
func (l *Lane) LaneKeyOf(model string) string {
	template := l.Template
	if l.Together.Members > 0 {
		template = templateOfSize(template, l.Together.Members*len(l.GPUs))
	}
	return laneKey(model, template, l.Tenant, l.Reuse, l.Profile)
}
