package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/leader"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/nomad"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/consul"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/media"
)

// recheckDelay is the pause before corrupt records are read a second time. Records are not read atomically, so a
// concurrent change can look like corruption.
const recheckDelay = time.Second

// Timeouts of a checkup. An API request times out after 30 s, and the report must be ready before then, so that it
// can name the service that is not responding.
const (
	checkTimeout  = 20 * time.Second
	repairTimeout = 5 * time.Second
	// cleanupTimeout limits the removal of the blob store's test object.
	cleanupTimeout = 4 * time.Second
)

// checkup is one run of the doctor. It gathers the facts as an agent with the given configuration sees them.
type checkup struct {
	cfg    *config.Agent
	loop   *leader.Loop // nil if the checkup runs outside an agent
	consul *consul.Store
	nomad  *nomad.Client
	blobs  *blob.Store // nil if the store cannot be opened
	facts  doctor.Facts
	// operatorsOnly means that only operators on this host can submit gangs, as on a development cluster. Tenant
	// limits are then unnecessary.
	operatorsOnly bool
	// liveLanes are the lanes that run on the nodes of the configured pool.
	liveLanes []gang.LaneID
	templates map[string]doctor.TemplateAccess
	anonymous doctor.Anonymous
	// publicBlobDir is the directory of a file:// blob store that every local user can enter. Otherwise it is empty.
	publicBlobDir string
	// skippedChecks are warnings about checks that could not be completed.
	skippedChecks []client.Finding
	// leftovers are warnings about stopped jobs that Nomad will not collect.
	leftovers    []client.Finding
	leftoversErr error

	// getVideo looks up a video. It is nil without the video service.
	getVideo           func(context.Context, video.ID) (video.View, error)
	decoders           []link.Decoder
	validation         video.ValidationStatus
	classifierFindings []client.Finding
	// modelFindings and modelWarnings are about the GPU counts of video models.
	modelFindings, modelWarnings []client.Finding

	models                           rolloutSource // nil if the checkup runs outside an agent
	rolloutFindings, rolloutWarnings []client.Finding
}

// run runs all checks. If fix is set, it also repairs the problems that are safe to repair.
func (c *checkup) run(ctx context.Context, version string, fix bool) (client.Report, error) {
	cfg := c.cfg
	c.facts.Version = version
	c.facts.Now = time.Now()
	c.facts.Agent = cfg.Name
	c.facts.Autoscaled = len(cfg.Capacity.Pools) > 0
	for _, level := range cfg.Topology.Levels {
		if level != gang.LevelDatacenter { // the datacenter needs no metadata, because it defaults to Nomad's
			c.facts.TopologyKeys = append(c.facts.TopologyKeys, cfg.Topology.MetaPrefix+level)
		}
	}
	c.facts.Blob.URL = cfg.Blob.Redacted()
	selfTestResult := make(chan error, 1)
	if cfg.Videos != nil {
		go func() { selfTestResult <- media.SelfTest(ctx) }()
	}
	c.gatherFacts(ctx)
	report := client.Report{Findings: doctor.Examine(c.facts)}
	if !c.operatorsOnly {
		report.Warnings = accessOf(cfg).Warnings()
	}
	isolation := doctor.Isolation{Templates: c.templates, Nodes: c.facts.Nomad.Nodes, PublicBlobDir: c.publicBlobDir}
	report.Warnings = slices.Concat(c.skippedChecks, c.anonymous.Warnings(), report.Warnings, isolation.Warnings(), moderationWarnings(cfg.Videos))
	report.Findings = append(report.Findings, slices.Concat(isolation.Findings(), checkModeration(cfg.Videos), c.classifierFindings)...)
	report.Findings = append(report.Findings, doctor.RemovedDriverSettings(c.facts.Nomad.Nodes)...)
	if len(c.classifierFindings) > 0 {
		c.validation.Outage = video.Outage{} // the classifier finding already names the outage's cause
	}
	if cfg.Videos != nil {
		selfTestErr := <-selfTestResult
		checkValidation(&report, selfTestErr, c.decoders, c.validation)
	}
	report.Findings = append(report.Findings, slices.Concat(c.modelFindings, c.rolloutFindings)...)
	report.Warnings = append(report.Warnings, slices.Concat(c.modelWarnings, c.rolloutWarnings)...)
	if fix {
		repairCtx, cancel := context.WithTimeout(ctx, repairTimeout)
		defer cancel()
		for i := range report.Findings {
			c.repair(repairCtx, &report.Findings[i])
		}
		for i := range c.leftovers {
			c.repair(repairCtx, &c.leftovers[i])
		}
	}
	report.Warnings = append(c.leftovers, report.Warnings...)
	return report, ctx.Err()
}

// runDoctor implements api.Doctor.
func (a *agent) runDoctor(ctx context.Context, fix bool) (client.Report, error) {
	c := &checkup{cfg: a.reloader.config().Agent, loop: a.loop, consul: a.store, nomad: a.nomad.Uncached(), blobs: a.blobs, models: a.models}
	c.operatorsOnly = a.guards.gate != nil && !a.guards.gate.AdmitsTenants() && !isShared(c.cfg)
	if a.videos != nil {
		c.getVideo = a.videos.Video
		c.decoders = a.link.Decoders()
		c.validation = a.videos.Validation()
	}
	report, err := c.run(ctx, a.version, fix)
	report.By = a.cfg.Name
	return report, err
}

// gatherFacts runs the checks. It takes a census, which is a snapshot of the leader's lanes, both before and after
// the other checks. A lane that opens or closes in between is therefore not reported as inconsistent with Nomad.
func (c *checkup) gatherFacts(ctx context.Context) {
	started := time.Now()
	before := c.census(ctx)
	// The census may have waited for a new leader's nodes to reconnect. That time counts towards checkTimeout, but
	// the other checks always get at least half of it.
	checkCtx, cancelChecks := context.WithTimeout(ctx, max(checkTimeout-time.Since(started), checkTimeout/2))
	defer cancelChecks()
	c.checkServices(checkCtx, before)
	var after *coordinator.Census
	if before != nil {
		after = c.census(ctx)
	}
	if after == nil {
		c.reportMissingRecords()
		return
	}
	c.facts.IsLeader = true
	c.facts.KnownLanes = make(map[gang.LaneID]bool)
	c.facts.Conditions = append(c.facts.Conditions, after.Conditions...)
	states := make(map[gang.LaneID]gang.LaneState)
	for _, l := range before.Lanes {
		states[l.ID] = l.State
	}
	for _, l := range after.Lanes {
		c.facts.KnownLanes[l.ID] = true
		if states[l.ID] == l.State {
			c.facts.Lanes = append(c.facts.Lanes, l)
		}
	}
	shared, _ := c.loop.Credentials(ctx)
	c.facts.Credentials = append(c.facts.Credentials, shared...)
	c.facts.Nodes, _ = c.loop.Nodes(ctx) // fails only if this agent is no longer the leader
	c.recordOwnership(after)
	c.warnUnconfirmed("nomad", "stopped jobs", c.leftoversErr)
	// A service that hangs may have used up the timeout. Allow at least a second, so that this check of Nomad still runs.
	confirmCtx, cancel := context.WithTimeout(ctx, max(checkTimeout-time.Since(started), time.Second))
	defer cancel()
	c.confirmOrphans(confirmCtx)
}

// checkServices checks Consul, Nomad and the blob store concurrently, so that an unresponsive service does not use up
// the others' time.
func (c *checkup) checkServices(ctx context.Context, census *coordinator.Census) {
	var checks sync.WaitGroup
	checks.Go(func() { c.checkConsul(ctx) })
	checks.Go(func() { c.anonymous.ReadsConsul = c.consul.AnonymousCanRead(ctx) })
	checks.Go(func() { c.anonymous.NomadNamespace = c.nomad.AnonymousNamespace(ctx) })
	checks.Go(func() { c.checkClassifier(ctx) })
	checks.Go(func() { c.checkNomad(ctx, census) })
	checks.Go(func() { c.facts.Credentials = newCredentialWatch(c.cfg, c.consul, c.nomad).agentCredentials(ctx) })
	if census != nil && c.cfg.Videos != nil {
		checks.Go(func() { c.modelFindings, c.modelWarnings = checkModelSizes(ctx, c.loop, c.cfg.Videos.Catalog.Models) })
	}
	if census != nil && c.models != nil {
		checks.Go(func() { c.rolloutFindings, c.rolloutWarnings = checkRollouts(ctx, c.models) })
	}
	if c.facts.Blob.Err == nil {
		checks.Go(func() { c.checkBlobs(ctx, census) })
	}
	checks.Wait()
}

// census returns the leader's census, or nil if this agent is not the leader.
func (c *checkup) census(ctx context.Context) *coordinator.Census {
	if c.loop == nil {
		return nil
	}
	found, err := c.loop.Census(ctx)
	if err != nil {
		return nil
	}
	return &found
}

func (c *checkup) checkConsul(ctx context.Context) {
	facts := &c.facts.Consul
	facts.Gangs = make(map[gang.ID]bool)
	leader, err := c.consul.Leader(ctx)
	if err != nil {
		facts.Err = err
		return
	}
	facts.Leader = leader.Name
	facts.ElectionErr = c.consul.TryLeading(ctx)
	facts.StaleNodes, _ = c.consul.StaleNodes(ctx) // errors are ignored, because Consul has just responded
	c.checkAgents(ctx)
	first, err := c.corruptRecords(ctx)
	if err != nil {
		facts.Err = err
	}
	if len(first) == 0 {
		return
	}
	select {
	case <-time.After(recheckDelay):
	case <-ctx.Done():
	}
	again, _ := c.corruptRecords(ctx) // errors are ignored, because Consul answered the first read
	for _, d := range again {
		if slices.ContainsFunc(first, func(was recovery.Damage) bool { return was.Key == d.Key }) {
			facts.Damaged = append(facts.Damaged, doctor.Damage{Key: c.cfg.Consul.Prefix + "/" + d.Key, Problem: d.Err.Error(), Remedy: d.Remedy})
		}
	}
}

func (c *checkup) corruptRecords(ctx context.Context) ([]recovery.Damage, error) {
	var all []recovery.KV
	for _, prefix := range recovery.Prefixes() {
		found, err := (consulPort{c.consul}).Load(ctx, prefix)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	for _, kv := range all {
		if kind, id, _ := strings.Cut(kv.Key, "/"); kind == "gangs" || kind == "specs" {
			c.facts.Consul.Gangs[gang.ID(id)] = true
		}
	}
	return recovery.Damages(leader.DecodeAll(all))
}

func (c *checkup) checkNomad(ctx context.Context, census *coordinator.Census) {
	facts := &c.facts.Nomad
	snapshot, err := c.nomad.Snapshot(ctx)
	if err != nil {
		facts.Err = err
		return
	}
	facts.Warnings, _ = c.nomad.CheckScheduler(ctx)  // the token may lack this optional permission
	queueWarnings, _ := c.nomad.CheckBatchQueue(ctx) // servers that are being upgraded to 2.1 may not know the request
	facts.Warnings = append(facts.Warnings, queueWarnings...)
	port := &nomadPort{pool: c.cfg.Nomad.NodePool}
	for _, n := range snapshot.Nodes {
		if port.inPool(n) {
			node := doctor.Node{Name: n.Name, Ready: n.Status == nomad.NodeReady, DriverProblem: n.Driver, GPUs: len(n.Devices), Meta: n.Meta, DuplicateGroups: n.DuplicateGroups}
			if n.Properties != nil {
				node.Attributes = n.Properties.Attributes
			}
			facts.Nodes = append(facts.Nodes, node)
		}
	}
	c.facts.Conditions = c.checkHealthChecks(ctx)
	c.liveLanes = port.liveLanes(snapshot)
	facts.Jobs = make(map[gang.LaneID]string)
	for _, l := range snapshot.Lanes {
		facts.Jobs[l.Lane] = l.Job
	}
	facts.Templates = make(map[string]error)
	facts.Models = make(map[string]error)
	if census != nil {
		for _, name := range slices.Sorted(maps.Keys(census.Templates)) {
			c.checkTemplate(ctx, name, name, facts.Templates)
		}
	}
	if c.cfg.Videos != nil {
		for _, m := range c.cfg.Videos.Catalog.Models {
			c.checkTemplate(ctx, m.Template, m.Name, facts.Models)
		}
	}
	c.templates = c.templateAccess(ctx, snapshot.Templates)
	if census != nil {
		c.leftovers, c.leftoversErr = findLeftovers(ctx, c.nomad, c.loop.Census)
	}
}

// checkTemplate records an error in errs under key if the template is missing or invalid.
func (c *checkup) checkTemplate(ctx context.Context, template, key string, errs map[string]error) {
	if _, err := c.nomad.Template(ctx, template); errors.Is(templateError(err), msg.ErrTemplate) {
		errs[key] = err
	}
}

func (c *checkup) checkBlobs(ctx context.Context, census *coordinator.Census) {
	facts := &c.facts.Blob
	facts.Err = c.probeBlobs(ctx)
	if facts.Err != nil {
		return
	}
	c.publicBlobDir, _ = c.blobs.PublicDir(ctx)
	if census == nil { // PublicDir's error is ignored above, because the probe would have reported it
		return
	}
	facts.Missing = make(map[gang.ID]string)
	for id, result := range census.Results {
		if _, err := c.blobs.Stat(ctx, result.Key); errors.Is(err, blob.ErrNotFound) && c.retainsResult(ctx, id) {
			facts.Missing[id] = result.Key
		}
	}
}

// probeBlobs writes, reads and removes a test object.
func (c *checkup) probeBlobs(ctx context.Context) (err error) {
	key := "doctor/" + rand.Text()
	wrote := rand.Text()
	read := ""
	defer func() { // also after a cancelled write, which may still have reached the store
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		err = cmp.Or(err, c.blobs.Remove(ctx, key))
	}()
	if err := c.blobs.Publish(ctx, key, wrote); err != nil {
		return err
	}
	// Not every S3-compatible server supports the conditional write that ensures that a result is published only once.
	if err := c.blobs.Publish(ctx, key, wrote+" again"); !errors.Is(err, blob.ErrAlreadyPublished) {
		return fmt.Errorf("%s allowed an object to be overwritten, so results could be published twice: the store must honour If-None-Match: * (%w)", key, cmp.Or(err, errOverwritten))
	}
	err = c.blobs.ReadManifest(ctx, key, &read)
	if err == nil && read != wrote {
		err = fmt.Errorf("data read from %s differs from what was written", key)
	}
	return err
}

var errOverwritten = errors.New("the second write was accepted")

// repair fixes the problem of a finding, if it is repairable, and records the outcome in the finding.
func (c *checkup) repair(ctx context.Context, f *client.Finding) {
	var err error
	var outcome string
	switch parent, _, _ := nomad.LaneOf(f.Job); {
	case f.Job != parent:
		outcome = "purged"
		err = c.nomad.PurgeLeftover(ctx, f.Job)
	case f.Job != "":
		outcome = "purged"
		err = c.nomad.PurgeLane(ctx, f.Job)
	case f.Lane != "":
		outcome = "the leader is closing the lane"
		if !c.loop.Observe(msg.LaneJobRemoved{Lane: gang.LaneID(f.Lane)}) {
			err = gang.ErrNotLeading
		}
	default:
		return
	}
	if err != nil {
		f.Advice = fmt.Sprintf("repair failed: %v", err)
		return
	}
	f.Repaired = outcome
}

// Diagnose runs the doctor's checks from this process, without a running agent.
func Diagnose(ctx context.Context, cfg *config.Agent, version string, fix bool) (client.Report, error) {
	c := &checkup{cfg: cfg}
	log := hclog.NewNullLogger()
	var err error
	c.consul, err = openConsul(cfg, log)
	if err != nil {
		return client.Report{}, err
	}
	c.nomad, err = openNomad(cfg, log)
	if err != nil {
		return client.Report{}, err
	}
	c.blobs, c.facts.Blob.Err = blob.Open(ctx, blob.WithID(cfg.Blob.URL, recordedStoreID(ctx, c.consul)))
	if c.blobs != nil {
		defer c.blobs.Close()
		monitor := blob.NewMonitor(c.blobs)
		monitoring, stop := context.WithCancel(ctx)
		defer stop()
		go monitor.Run(monitoring, func(error) {})
		ctx = monitor.FailFast(ctx)
	}
	return c.run(ctx, version, fix)
}
