package trace

import (
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
)

// load parses the load column. It returns nil if the row has no value.
func (r *reader) load() (*time.Duration, error) {
	if isMissing(r.text(ColumnLoad)) {
		return nil, nil
	}
	d, err := r.duration(ColumnLoad)
	return &d, err
}

// loadTimes returns the longest load time that the jobs give for each model.
func loadTimes(jobs []Job) map[string]time.Duration {
	loads := make(map[string]time.Duration)
	for i := range jobs {
		if j := &jobs[i]; j.Model != "" && j.Load != nil {
			loads[j.Model] = max(loads[j.Model], *j.Load)
		}
	}
	return loads
}

// withLoadTimes returns the configured models, with the jobs' load times for those that have none.
func withLoadTimes(configured []scheduler.Model, jobs []Job) []scheduler.Model {
	models := slices.Clone(configured)
	loads := loadTimes(jobs)
	for i, m := range models {
		if m.Load == 0 {
			models[i].Load = loads[m.Name]
		}
		delete(loads, m.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(loads)) {
		models = append(models, scheduler.Model{Name: name, Load: loads[name]})
	}
	return models
}

// modelsWithoutLoadTime lists the models for which neither the trace nor the rules give a load time.
func (t *Trace) modelsWithoutLoadTime(rules *scheduler.Config) []string {
	loads := loadTimes(t.Jobs)
	unknown := make(map[string]bool)
	for i := range t.Jobs {
		model := t.Jobs[i].Model
		if _, known := loads[model]; !known && model != "" {
			unknown[model] = true
		}
	}
	for _, m := range rules.Models {
		if m.Load > 0 {
			delete(unknown, m.Name)
		}
	}
	return slices.Sorted(maps.Keys(unknown))
}

// LoadTimeWarning returns a warning about models without a load time, if there are any. file says where to set one.
func LoadTimeWarning(models []string, file string) []string {
	warning := listNote("Warning: these models have no known load time, so waits and GPU time are too low", models)
	if warning != nil {
		warning[0] += " Set load in a model block of " + file + "."
	}
	return warning
}
