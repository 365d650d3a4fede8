package compat

import (
	"fmt"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/video"
)

// The recorder compiles this file alone against a release, so it must not use the
// package's other files. After a refactoring, adapt the expressions and keep the keys.

// settings maps HCL names, which are more stable than Go field names, to their values.
type settings map[string]any

// configValues parses the agent configurations and gang files in a directory.
func configValues(t *testing.T, dir string) map[string]any {
	t.Setenv("CONSUL_HTTP_TOKEN", "")
	t.Setenv("NOMAD_TOKEN", "")
	values := make(map[string]any)
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		name := file.Name()
		path := filepath.Join(dir, file.Name())
		switch {
		case name == "agent.hcl":
			values[name], err = agentSettings(path, filepath.Join(dir, "videos.hcl"))
		case strings.HasSuffix(name, ".agent.hcl"):
			values[name], err = agentSettings(path)
		case strings.HasSuffix(name, ".gang.hcl"):
			values[name], err = gangSpecs(path)
		}
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	return values
}

// gangSpecs parses a gang file. It needs no mapping to HCL names, because the JSON of a specification is a stored format.
func gangSpecs(path string) (any, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, err = config.ExpandVariables(path, text, config.VariableInputs{})
	if err != nil {
		return nil, err
	}
	return config.ParseGangs(path, text)
}

func agentSettings(paths ...string) (settings, error) {
	a, err := config.LoadAgent(paths...)
	if err != nil {
		return nil, err
	}
	s := settings{
		"name": a.Name, "log_level": a.LogLevel, "log_json": a.LogJSON,
		"http.address": a.HTTP.Address, "http.advertise": a.HTTP.Advertise,
		"link.address": a.Link.Address, "link.advertise": a.Link.Advertise,
		"consul.address": a.Consul.Address, "consul.prefix": a.Consul.Prefix,
		"nomad.address": a.Nomad.Address, "nomad.namespace": a.Nomad.Namespace, "nomad.node_pool": a.Nomad.NodePool,
		"blob.url": a.Blob.URL, "blob.outage_timeout": ifSet(a.Blob.OutageTimeout),
		"auth.operator_token_file": a.Auth.OperatorTokenFile, "auth.node_tokens": a.Auth.NodeTokens, "audit.path": a.Audit.Path,
		"tls.cert_file": a.TLS.CertFile, "tls.key_file": a.TLS.KeyFile, "tls.ca_file": a.TLS.CAFile, "tls.node_ca_file": a.TLS.NodeCAFile,
		"health_check.template": a.HealthCheck.Template, "health_check.interval": ifSet(a.HealthCheck.Interval),
		"topology.levels": a.Topology.Levels, "topology.meta_prefix": a.Topology.MetaPrefix,
		"start.ready_timeout": a.Start.ReadyTimeout, "start.lane_idle": a.Start.LaneIdle,
		"limits.queue": a.Limits.Queue, "limits.submissions_in_flight": a.Limits.SubmissionsInFlight,
		"limits.lanes_opening":   a.Limits.LanesOpening,
		"limits.uploads_per_day": a.Limits.UploadsPerDayMiB,
		"retention.gangs":        a.Retention.Gangs, "retention.logs": a.Retention.Logs, "retention.artifacts": a.Retention.Artifacts,
		"weights.origin_readers": a.Weights.OriginReaders, "weights.fanout": a.Weights.Fanout, "weights.mirror": a.Weights.Mirror,
		"weights.bandwidth_mbit": a.Weights.BandwidthMbit, "weights.busy_bandwidth_mbit": a.Weights.BusyBandwidthMbit,
		"weights.proxy": a.Weights.Proxy, "http.public_url": a.HTTP.PublicURL,
		"topology.require": a.Rules.Require, "fairness.flood_limit": a.Rules.FloodLimit,
		"webhooks.private_addresses": a.Webhooks.PrivateAddresses, "webhooks.plain_http": a.Webhooks.PlainHTTP,
	}
	if c := a.RequiredCheck; len(c.On) > 0 {
		s["required_check"] = settings{"on": c.On, "template": c.Template, "interval": c.Interval}
	}
	s.addPolicy(a)
	s.addLimits(a.Policy)
	s.addNomadAccess(a)
	s.addPools(a)
	if a.Videos != nil {
		s.addVideos(a.Videos)
	}
	maps.DeleteFunc(s, func(_ string, value any) bool { return value == nil })
	return s, nil
}

// ifSet omits a zero value that stands for a default which is applied elsewhere.
func ifSet[T comparable](value T) any {
	if value == *new(T) {
		return nil
	}
	return value
}

// addPolicy uses the JSON of recordings for tiers, organizations, tenants and models.
func (s settings) addPolicy(a *config.Agent) {
	s["fairness.half_life"] = a.Rules.HalfLife
	s["fairness.preemption_plans_per_minute"] = a.Rules.PlansPerMinute
	s["fairness.reclaim"] = a.Rules.Reclaim
	s["fairness.consolidate"] = a.Rules.Consolidate
	s["fairness.min_run"] = ifSet(a.Rules.MinRun)
	for _, tier := range a.Rules.Tiers {
		s["tier."+tier.Name] = tier
	}
	for _, organization := range a.Rules.Organizations {
		s["organization."+organization.Name] = organization
	}
	for _, tenant := range a.Rules.Tenants {
		s["tenant."+tenant.Name] = tenant
	}
	for _, model := range a.Rules.Models {
		s["model."+model.Name] = model
	}
}

func (s settings) addLimits(rules policy.Rules) {
	for name, t := range rules.Tiers {
		s["tier."+name+".limits"] = settings{
			"default_max_run": t.DefaultMaxRun, "max_run": t.MaxRun, "max_gpus": t.MaxGPUs, "idle_timeout": t.IdleTimeout,
		}
	}
	for name, budget := range rules.Organizations {
		s["organization."+name+".budget"] = budgetSettings(budget)
	}
	s["tenant_defaults"] = tenantSettings(rules.Defaults)
	for name := range rules.Tenants {
		s["tenant."+name+".limits"] = tenantSettings(rules.Tenant(name))
	}
}

func tenantSettings(t policy.Tenant) settings {
	return settings{
		"tiers": t.Tiers, "templates": t.Templates, "models": t.Models, "user": t.User, "budget": budgetSettings(t.Budget),
		"max_non_preemptible_gpus": t.MaxNonPreemptibleGPUs, "submissions_per_minute": t.SubmissionsPerMinute, "idle_timeout": t.IdleTimeout,
		"max_cpu_per_gpu": t.MaxCPUPerGPU, "max_memory_per_gpu": t.MaxMemoryPerGPU, "max_constraint_sets": ifSet(t.MaxConstraintSets),
		"image_registries": t.Images.Registries, "max_image_size": t.Images.Bytes(), "max_images": t.Images.Count(),
		"image_credentials": t.Images.Credentials,
	}
}

func budgetSettings(b policy.Budget) any {
	if !b.IsSet() {
		return nil
	}
	return settings{"period": b.Period, "gpu_hours": b.Limit.GPUHours, "cost": b.Limit.Cost, "stop_running": !b.KeepRunning}
}

func (s settings) addNomadAccess(a *config.Agent) {
	s["nomad_login.cache_ttl"] = ifSet(a.NomadLogin.CacheTTL)
	for i, m := range a.NomadLogin.Mappings {
		s[fmt.Sprint("nomad_login.mapping.", i)] = settings{
			"nomad_policy": m.NomadPolicy, "nomad_role": m.NomadRole, "management": m.Management, "role": m.Role, "tenant": m.Tenant, "scope": m.Scope,
		}
	}
	for namespace, tenant := range a.NomadNamespaces {
		s["nomad_namespace."+namespace+".tenant"] = tenant
	}
}

func (s settings) addPools(a *config.Agent) {
	c := a.Capacity
	s["autoscaling"] = settings{"max_hourly_cost": c.MaxHourlyCost, "max_spot_share": c.MaxSpotShare, "scale_down_delay": c.ScaleDownAfter}
	for _, p := range c.Pools {
		s["pool."+p.Name] = settings{
			"node_class": p.NodeClass, "gpu": p.GPU, "gpus": p.GPUs, "gpu_memory": p.GPUMemoryMiB, "cpu": p.Allocatable.CPUMHz, "memory": p.Allocatable.MemoryMiB,
			"min": p.Min, "max": p.Max, "hourly_price": p.Price, "spot": p.Spot, "boot_time": p.Boot, "datacenter": p.Datacenter,
		}
		s["pool."+p.Name+".boot_timeout"] = ifSet(p.OrderTimeout)
		for level, nodes := range p.DomainSize {
			s["pool."+p.Name+".fanout."+level] = nodes
		}
	}
}

func (s settings) addVideos(v *config.Videos) {
	s["videos"] = settings{
		"default": v.Catalog.Default, "currency": v.Currency, "moderation": v.Moderation, "moderation_wait": v.ModerationWait,
		"keep": v.Keep, "charge_cancelled": v.ChargeCancelled, "max_live": v.MaxLive, "max_ended": v.MaxEnded,
		"cors.origins": v.Serving.Origins, "public_url": v.Serving.PublicURL, "presigned_urls": v.Serving.PresignFor,
		"max_validating": v.MaxValidating, "sample_interval": v.SampleInterval,
	}
	for alias, model := range v.Catalog.Aliases {
		s["videos.aliases."+alias] = model
	}
	if c := v.Classifier; c != nil {
		s["videos.classifier"] = settings{"url": c.URL, "token_file": c.TokenFile, "model": c.Model, "timeout": c.Timeout, "at_once": c.AtOnce}
		s["videos.classifier.thresholds"] = c.Thresholds
		s["videos.classifier.service"] = c.Service
		s["videos.classifier.batch"] = c.Batch
	}
	for tenant, l := range v.Limits {
		s["videos.limits."+tenant] = settings{
			"per_minute": l.PerMinute, "live": l.Live, "active": l.Active, "gpu_seconds_per_day": l.GPUSeconds, "spend_per_day": l.Spend,
		}
	}
	for _, m := range v.Catalog.Models {
		s["videos.model."+m.Name] = videoModelSettings(m)
	}
}

func videoModelSettings(m video.Model) settings {
	s := settings{
		"template": m.Template, "weights": m.Weights, "sizes": fmt.Sprint(m.Sizes), "seconds": m.Seconds, "fps": m.FramesPerSecond, "steps": m.Steps,
		"gpu": m.GPU, "gpu_memory": m.GPUMemoryMiB, "require": m.Require, "reuse": m.Reuse, "checkpoint": m.Checkpoint,
		"max_prompt": m.MaxPromptBytes, "takes_image": m.TakesImage, "requires_image": m.RequiresImage, "strict": m.Strict,
		"description": m.Description, "gpus_per_node": m.GPUsPerNode, "fps.list": m.FrameRates, "frame_counts": m.FrameCounts.String(),
		"start_timeout": m.Timeouts.Start, "step_timeout": m.Timeouts.Step, "finish_timeout": m.Timeouts.Finish,
	}
	for _, in := range m.Inputs {
		s["input."+in.Name] = settings{
			"type": in.Type, "param": in.Param, "required": in.Required, "default": in.Default, "min": in.Min, "max": in.Max,
			"choices": in.Choices, "work": in.Factors, "work.proportional": in.Proportional,
		}
	}
	for name, value := range m.Params {
		s["params."+name] = value
	}
	for _, tier := range m.Tiers {
		s["tier."+tier.Name] = settings{"within": tier.Within, "price": tier.Price, "deadline": tier.Deadline}
	}
	return s
}

// clientAPI lists the exported API of gangd/client, sorted. A compatible change only adds lines.
func clientAPI(t *testing.T) (facts []string) {
	loaded, err := packages.Load(&packages.Config{Mode: packages.NeedTypes}, "github.com/gangd/gangd/gangd/client")
	if err != nil || packages.PrintErrors(loaded) > 0 {
		t.Fatalf("load the client: %v", err)
	}
	scope := loaded[0].Types.Scope()
	for _, name := range scope.Names() {
		if object := scope.Lookup(name); object.Exported() {
			facts = append(facts, objectFacts(object)...)
		}
	}
	slices.Sort(facts)
	return facts
}

func objectFacts(object types.Object) []string {
	name := object.Name()
	t := object.Type()
	switch o := object.(type) {
	case *types.Const:
		return []string{fmt.Sprintf("%s %s = %s", name, typeName(t), o.Val().ExactString())}
	case *types.Var, *types.Func:
		return []string{name + " " + typeName(t)}
	}
	var facts []string
	for method := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		if method.Obj().Exported() {
			facts = append(facts, name+"."+method.Obj().Name()+" "+typeName(method.Type()))
		}
	}
	fields, isStruct := t.Underlying().(*types.Struct)
	if !isStruct {
		return append(facts, name+" "+typeName(t.Underlying()))
	}
	for i := range fields.NumFields() {
		if field := fields.Field(i); field.Exported() {
			jsonName, _, _ := strings.Cut(reflect.StructTag(fields.Tag(i)).Get("json"), ",")
			facts = append(facts, strings.TrimSpace(name+"."+field.Name()+" "+typeName(field.Type())+" "+jsonName))
		}
	}
	return append(facts, name+" struct")
}

// typeName omits the names of parameters, which callers do not depend on.
func typeName(t types.Type) string {
	if s, ok := t.(*types.Signature); ok {
		unnamed := func(list *types.Tuple) *types.Tuple {
			var vars []*types.Var
			for v := range list.Variables() {
				vars = append(vars, types.NewParam(0, nil, "", v.Type()))
			}
			return types.NewTuple(vars...)
		}
		t = types.NewSignatureType(nil, nil, nil, unnamed(s.Params()), unnamed(s.Results()), s.Variadic())
	}
	return strings.ReplaceAll(types.TypeString(t, (*types.Package).Name), "client.", "")
}
