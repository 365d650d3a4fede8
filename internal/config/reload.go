package config

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/scheduler"
)

// onChange is what a reload does with a changed setting.
type onChange int

const (
	reloadable onChange = iota
	// needsRestart keeps the old value, while the rest of the file is applied.
	needsRestart
	// rejectsReload makes the whole reload fail. It is for settings on which the meaning of reloadable settings
	// depends, as prices depend on the currency.
	rejectsReload
)

// settingScope specifies whether all agents of a cluster should agree on a setting.
type settingScope int

const (
	clusterWide settingScope = iota
	perAgent
)

// agentSetting maps a name in the configuration file to a field of Agent. The field is a path of Go field names,
// which valueIn looks up by reflection.
type agentSetting struct {
	name, field string
	onChange    onChange
	scope       settingScope
}

// agentSettings classifies every field of Agent. Secrets must be perAgent, because
// digests of the others are stored in Consul.
var agentSettings = []agentSetting{
	{"log_level", "LogLevel", reloadable, perAgent},
	{"nomad_login", "NomadLogin", reloadable, clusterWide},
	{"nomad_namespace", "NomadNamespaces", reloadable, clusterWide},
	{"tier", "Rules.Tiers", reloadable, clusterWide},
	{"organization", "Rules.Organizations", reloadable, clusterWide},
	{"tenant", "Rules.Tenants", reloadable, clusterWide},
	{"policy", "Policy", reloadable, clusterWide}, // tenant_defaults, and the limits in the three blocks above
	{"model", "Rules.Models", reloadable, clusterWide},
	{"fairness.half_life", "Rules.HalfLife", reloadable, clusterWide},
	{"fairness.flood_limit", "Rules.FloodLimit", reloadable, clusterWide},
	{"fairness.preemption_plans_per_minute", "Rules.PlansPerMinute", reloadable, clusterWide},
	{"fairness.reclaim", "Rules.Reclaim", reloadable, clusterWide},
	{"fairness.consolidate", "Rules.Consolidate", reloadable, clusterWide},
	{"fairness.min_run", "Rules.MinRun", reloadable, clusterWide},
	{"topology.require", "Rules.Require", reloadable, clusterWide},
	{"pool", "Capacity.Pools", reloadable, clusterWide},
	{"autoscaling.max_hourly_cost", "Capacity.MaxHourlyCost", reloadable, clusterWide},
	{"autoscaling.max_spot_share", "Capacity.MaxSpotShare", reloadable, clusterWide},
	{"autoscaling.scale_down_delay", "Capacity.ScaleDownAfter", reloadable, clusterWide},
	{"limits.queue", "Limits.Queue", reloadable, clusterWide},
	{"limits.lanes_opening", "Limits.LanesOpening", reloadable, clusterWide},
	{"limits.uploads_per_day", "Limits.UploadsPerDayMiB", reloadable, clusterWide},
	{"start.ready_timeout", "Start.ReadyTimeout", reloadable, clusterWide},
	{"blob.outage_timeout", "Blob.OutageTimeout", reloadable, clusterWide},
	{"videos.model", "Videos.Catalog.Models", reloadable, clusterWide},
	{"videos.aliases", "Videos.Catalog.Aliases", reloadable, clusterWide},
	{"videos.default", "Videos.Catalog.Default", reloadable, clusterWide},
	{"videos.limits", "Videos.Limits", reloadable, clusterWide},
	{"videos.max_live", "Videos.MaxLive", reloadable, clusterWide},
	{"videos.max_validating", "Videos.MaxValidating", reloadable, clusterWide},
	{"videos.max_ended", "Videos.MaxEnded", reloadable, clusterWide},
	{"videos.charge_cancelled", "Videos.ChargeCancelled", reloadable, clusterWide},
	{"videos.moderation", "Videos.Moderation", reloadable, perAgent}, // agents compare the file's content, not its path
	{"videos.moderation_wait", "Videos.ModerationWait", reloadable, clusterWide},
	{"videos.sample_interval", "Videos.SampleInterval", reloadable, clusterWide},
	{"videos.classifier", "Videos.Classifier", reloadable, perAgent},
	{"videos.cors", "Videos.Serving.Origins", reloadable, clusterWide},
	{"videos.public_url", "Videos.Serving.PublicURL", reloadable, clusterWide},
	{"videos.presigned_urls", "Videos.Serving.PresignFor", reloadable, clusterWide},

	{"name", "Name", needsRestart, perAgent},
	{"log_json", "LogJSON", needsRestart, perAgent},
	{"http", "HTTP", needsRestart, perAgent},
	{"link", "Link", needsRestart, perAgent},
	{"consul", "Consul", needsRestart, perAgent},
	{"nomad.address", "Nomad.Address", needsRestart, perAgent},
	{"nomad.token", "Nomad.Token", needsRestart, perAgent},
	{"nomad.namespace", "Nomad.Namespace", needsRestart, clusterWide},
	{"nomad.node_pool", "Nomad.NodePool", needsRestart, clusterWide},
	{"blob.url", "Blob.URL", needsRestart, perAgent},
	{"auth", "Auth", needsRestart, perAgent},
	{"tls", "TLS", needsRestart, perAgent},
	{"audit", "Audit", needsRestart, perAgent},
	{"topology.meta_prefix", "Topology.MetaPrefix", needsRestart, clusterWide},
	{"start.lane_idle", "Start.LaneIdle", needsRestart, clusterWide},
	{"limits.submissions_in_flight", "Limits.SubmissionsInFlight", needsRestart, clusterWide},
	{"retention", "Retention", needsRestart, clusterWide},
	{"weights", "Weights", needsRestart, clusterWide},
	{"health_check", "HealthCheck", needsRestart, clusterWide},
	{"required_check", "RequiredCheck", needsRestart, clusterWide},
	{"webhooks", "Webhooks", needsRestart, clusterWide},
	{"videos.keep", "Videos.Keep", needsRestart, clusterWide},

	{"topology.levels", "Topology.Levels", rejectsReload, clusterWide},
	{"videos.currency", "Videos.Currency", rejectsReload, clusterWide},
}

// valueIn returns the setting's field in a, or false if its block is absent.
func (s agentSetting) valueIn(a *Agent) (reflect.Value, bool) {
	v := reflect.ValueOf(a)
	for name := range strings.SplitSeq(s.field, ".") {
		v = reflect.Indirect(v)
		if !v.IsValid() {
			return v, false
		}
		v = v.FieldByName(name)
	}
	return v, true
}

// Reload is the result of comparing a running configuration with its files.
type Reload struct {
	// Effective is the running configuration with the reloadable changes.
	Effective *Agent
	// Applied and NeedRestart name the changed settings.
	Applied, NeedRestart []string
}

// PlanReload merges a newly loaded configuration into the running one. It modifies neither.
func PlanReload(running, loaded *Agent) (Reload, error) {
	if (running.Videos == nil) != (loaded.Videos == nil) {
		return Reload{}, errors.New("adding or removing the videos block requires a restart")
	}
	out := Reload{Effective: new(*running)}
	if running.Videos != nil {
		out.Effective.Videos = new(*running.Videos)
	}
	for _, s := range agentSettings {
		current, present := s.valueIn(out.Effective)
		next, _ := s.valueIn(loaded)
		if !present || reflect.DeepEqual(current.Interface(), next.Interface()) {
			continue
		}
		switch s.onChange {
		case reloadable:
			current.Set(next)
			out.Applied = append(out.Applied, s.name)
		case needsRestart:
			out.NeedRestart = append(out.NeedRestart, s.name)
		case rejectsReload:
			return Reload{}, fmt.Errorf("changing %s requires a restart, because other settings depend on it", s.name)
		}
	}
	return out, nil
}

// Digests returns a short hash of each setting on which agents should agree, keyed by the setting's name. Formatting
// and the order of organization, tenant and model blocks do not affect the hashes.
func (a *Agent) Digests() (map[string]string, error) {
	sorted := *a
	sorted.Rules.Tenants = slices.SortedFunc(slices.Values(a.Rules.Tenants), func(a, b scheduler.Tenant) int { return cmp.Compare(a.Name, b.Name) })
	sorted.Rules.Organizations = slices.SortedFunc(slices.Values(a.Rules.Organizations), func(a, b scheduler.Organization) int { return cmp.Compare(a.Name, b.Name) })
	sorted.Rules.Models = slices.SortedFunc(slices.Values(a.Rules.Models), func(a, b scheduler.Model) int { return cmp.Compare(a.Name, b.Name) })
	out := make(map[string]string)
	for _, s := range agentSettings {
		v, present := s.valueIn(&sorted)
		if !present || s.scope == perAgent {
			continue
		}
		text, err := json.Marshal(v.Interface())
		if err != nil {
			return nil, fmt.Errorf("encode %s: %w", s.name, err)
		}
		sum := sha256.Sum256(text)
		out[s.name] = hex.EncodeToString(sum[:6])
	}
	return out, nil
}
