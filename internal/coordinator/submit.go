package coordinator

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/autoscale"
	"github.com/gangd/gangd/internal/coordinator/caches"
	"github.com/gangd/gangd/internal/coordinator/checkpoints"
	"github.com/gangd/gangd/internal/coordinator/checks"
	"github.com/gangd/gangd/internal/coordinator/estimates"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/coordinator/nodesets"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/userids"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/policy"
)

// admitter checks submissions and updates against limits and policy.
type admitter struct {
	cfg           *Config
	step          *step.Step
	engine        *feed.Engine
	gangs         *gangs.Table
	queue         *gangs.Queue
	checkpoints   *checkpoints.Manager
	userIDs       *userids.Table
	nodes         *nodes.Registry
	caches        *caches.Caches
	checks        *checks.Required
	budgets       *budgets
	pools         *autoscale.Autoscaler
	estimator     *estimates.Estimator
	templateNodes *nodesets.Constrained
	namedNodes    *nodesets.Named
	warmups       *warmupAdapter

	rates submissionRates
}

// accept checks a submission, and queues all of its gangs or none.
func (ad *admitter) accept(in msg.SubmitRequest) ([]*gangs.Gang, error) {
	if err := ad.checkLimits(in.Specs); err != nil {
		return nil, err
	}
	if err := ad.rates.check(ad.cfg.Policy, in.Specs, ad.step.Now()); err != nil {
		return nil, err
	}
	var accepted []*gangs.Gang
	for i, spec := range in.Specs {
		if err := ad.applyTemplate(&spec, in.Templates[spec.Template]); err != nil {
			return nil, err
		}
		g := gangs.New(spec, ad.gangs.NextSeq(ad.step.Now())+uint64(i)*gang.SeqStep, ad.step.Now())
		if existing := ad.gangs.Get(g.ID()); existing != nil && spec.Video != "" && len(in.Specs) == 1 {
			return []*gangs.Gang{existing}, nil // a repeated request
		}
		if ad.gangs.IsDamaged(g.ID()) {
			return nil, gang.NameRefused(spec.Name, gang.Refuse(
				"the gang already exists, but its records in Consul are corrupt; repair or delete gangs/%s and specs/%[1]s, then restart the leader", g.ID()))
		}
		if err := ad.checkGang(g, spec, in, in.Specs[:i]); err != nil {
			return nil, err
		}
		if err := ad.checkUser(spec, in.Templates[spec.Template], i); err != nil {
			return nil, err
		}
		accepted = append(accepted, g)
	}
	accepted, err := ad.gangs.Expand(in, accepted)
	if err != nil {
		return nil, err
	}
	ad.rates.count(ad.cfg.Policy, in.Specs, ad.step.Now())
	ad.assignUsers(accepted, in.Templates)
	ad.queue.Add(accepted, in.Templates)
	for _, g := range accepted {
		ad.checks.Track(g)
		ad.warmups.track(g)
	}
	return accepted, nil
}

// checkLimits refuses a submission if the leader cannot accept more gangs now.
func (ad *admitter) checkLimits(specs []gang.Spec) error {
	if !ad.nodes.Listed() {
		return fmt.Errorf("accept gangs: %w", step.ErrReconciling)
	}
	if len(specs) == 1 && len(specs[0].Checks) > 0 {
		return nil // a required check is exempt, because it restores capacity and each node has at most one
	}
	if err := ad.gangs.CheckSlots(specs, ad.cfg.MaxQueue, ad.cfg.Rules); err != nil {
		return fmt.Errorf("accept gangs: %w", err)
	}
	tenants := make([]string, len(specs))
	for i, spec := range specs {
		tenants[i] = spec.Tenant
	}
	return ad.engine.CheckTenants(ad.step.Now(), tenants...)
}

// checkGang refuses a new gang that could never run or that policy forbids, and otherwise completes its record.
// earlier holds the preceding gangs of the same submission.
func (ad *admitter) checkGang(g *gangs.Gang, spec gang.Spec, in msg.SubmitRequest, earlier []gang.Spec) error {
	t := in.Templates[spec.Template]
	if err := ad.namedNodes.Check(&spec); err != nil {
		return gang.NameRefused(spec.Name, err)
	}
	perNode, err := ad.checkFit(&spec, t)
	if err == nil {
		err = t.AdmitSize(&spec, perNode)
	}
	err = cmp.Or(ad.applyPolicy(g.Spec(), earlier), ad.gangs.OwnSets().Check(ad.cfg.Policy, g.Spec(), earlier), err)
	if err == nil {
		source := ad.gangs.ResumeSource(g, in.ResumeSources)
		err = cmp.Or(ad.gangs.InheritCheckpoints(g, source), ad.checkResume(g, source, t))
	}
	if err != nil {
		return gang.NameRefused(spec.Name, err)
	}
	ad.gangs.SetMemberShape(g, perNode, spec.MemberNeed)
	return gang.NameRefused(spec.Name, ad.checkResources(g.Spec()))
}

// checkFit refuses a gang that the idle cluster could not run, and otherwise returns the GPUs per member. With
// gangd_node_memory_percent, a gang that does not fit otherwise goes without park_memory.
func (ad *admitter) checkFit(spec *gang.Spec, t msg.Template) (perNode int, err error) {
	perNode, err = ad.checkScaledFit(spec, t)
	if err == nil || t.NodeMemoryPercent == 0 || spec.Overrides != nil {
		return perNode, err
	}
	t.Need.MemoryMiB -= int(t.ParkBytes >> 20)
	spec.MemberNeed = t.MemberNeed(spec)
	return ad.checkScaledFit(spec, t)
}

// checkScaledFit is one try of checkFit. It scales each member's CPU and memory to its GPUs.
func (ad *admitter) checkScaledFit(spec *gang.Spec, t msg.Template) (perNode int, err error) {
	perNode, err = ad.pools.Check(*spec)
	if err != nil || t.NeedPerGPU == (gang.Need{}) {
		return perNode, err
	}
	spec.GPUsPerNode = perNode
	spec.MemberNeed = t.MemberNeed(spec)
	_, err = ad.pools.Check(*spec)
	return perNode, err
}

// checkResume refuses a gang that would load an untrusted checkpoint into privileged ranks. A checkpoint is untrusted
// if a tenant's code may have written it. Ranks are privileged if they run as root by default, or as the service
// user. Loading a checkpoint can execute code, as it does with pickle.
func (ad *admitter) checkResume(g, source *gangs.Gang, t msg.Template) error {
	if t.RunAsTenant || t.User != "" {
		return nil
	}
	if source == nil || source.CheckpointsTrusted() {
		ad.gangs.TrustCheckpoints(g, t.Version)
		return nil
	}
	if s := source.Spec(); s.Template == g.Template() && s.Overrides == nil && s.RunAs == "" {
		return nil
	}
	return gang.RefuseField("resume_from", "template %s runs no code of tenants, and a tenant's code may have written this checkpoint; "+
		`use the template of gang %s, or ask an operator to set run_as = "tenant"`, g.Template(), source.ID())
}

// applyPolicy checks a new gang against its tenant's limits and budget. earlier holds the preceding gangs of the same
// submission.
func (ad *admitter) applyPolicy(spec *gang.Spec, earlier []gang.Spec) error {
	if why := ad.budgets.verdict(spec).why; why != "" {
		return policy.OverBudget.Refuse("", "%s", why)
	}
	nonPreemptibleGPUs := 0
	if spec.Pinned && ad.cfg.Policy.Tenant(spec.Tenant).MaxNonPreemptibleGPUs != nil {
		nonPreemptibleGPUs = ad.gangs.NonPreemptibleGPUs(spec.Tenant)
		for i := range earlier {
			if s := &earlier[i]; s.Tenant == spec.Tenant {
				nonPreemptibleGPUs += policy.NonPreemptibleGPUs(s, s.Count())
			}
		}
	}
	return ad.cfg.Policy.Apply(spec, nonPreemptibleGPUs)
}

// checkResources applies the tenant's per-GPU resource limits. Cores are converted to MHz at the speed of the fastest node.
func (ad *admitter) checkResources(spec *gang.Spec) error {
	coreMHz := 0
	if spec.Overrides != nil && spec.Overrides.Resources.Cores > 0 {
		for _, n := range ad.engine.Cluster().Nodes() {
			coreMHz = max(coreMHz, n.CoreMHz)
		}
	}
	return ad.cfg.Policy.CheckResources(spec, coreMHz)
}

// applyTemplate records the placement requirements of the template that was read for a submission, which may be newer
// than Nomad's last event. If the gang omits gpus_per_node, applyTemplate derives it from the nodes that the gang may
// use.
func (ad *admitter) applyTemplate(spec *gang.Spec, template msg.Template) error {
	if template.Requirements == nil {
		return nil
	}
	ad.templateNodes.SetsOf(&gang.Spec{Template: spec.Template}) // define only the template's node set; the gang's own set is defined once it is accepted
	ad.templateNodes.Update(msg.TemplatePlacement{Name: spec.Template, Version: template.Version, Need: template.Need, NeedPerGPU: template.NeedPerGPU, Requirements: *template.Requirements})
	if spec.GPUsPerNode == 0 {
		ad.derivePerNode(spec, ad.templateNodes.PeekAll(spec))
	} else if spec.MayShareNodes() {
		return ad.shareNodes(spec, ad.templateNodes.PeekAll(spec))
	}
	return nil
}

// derivePerNode sets a missing gpus_per_node from the largest node that the gang may use. It does nothing for a gang
// that may use every node.
func (ad *admitter) derivePerNode(spec *gang.Spec, sets nodesets.Sets) {
	largest, restricted := ad.pools.LargestPoolNode(spec)
	restricted = restricted || slices.ContainsFunc(sets, func(s *nodesets.Set) bool { return s.Excluded() > 0 })
	if !restricted || spec.GPUsPerNode > 0 {
		return
	}
	for _, n := range ad.engine.Cluster().Nodes() {
		if sets.Has(n.ID) && gpumodel.Matches(spec.GPU, n.Model) {
			largest = max(largest, len(n.GPUs))
		}
	}
	spec.GPUsPerNode = spec.PerNode(largest)
}

// checkUser refuses a gang that needs a Unix user and cannot get one. earlier is the number of preceding gangs in the
// same submission.
func (ad *admitter) checkUser(s gang.Spec, t msg.Template, earlier int) error {
	if _, hasOwnImage := s.OwnImage(); hasOwnImage {
		return gang.NameRefused(s.Name, ad.userIDs.CheckRange(s.Tenant, earlier))
	}
	if o := s.Overrides; o != nil && o.Jobspec != nil && o.Jobspec.User != "" && (!t.RunAsTenant || o.Jobspec.User != ad.configuredUser(s.Tenant)) {
		return gang.NameRefused(s.Name, gang.RefuseField("user",
			"a gang runs as its tenant's user, which is not %.80q: remove it, or ask an operator to set user for tenant %s", o.Jobspec.User, s.Tenant))
	}
	if !t.RunAsTenant || ad.configuredUser(s.Tenant) != "" {
		return nil
	}
	return gang.NameRefused(s.Name, ad.userIDs.Check(s.Tenant))
}

// assignUsers assigns a permanent Unix user to each accepted gang, so that all its attempts can use the same files.
func (ad *admitter) assignUsers(accepted []*gangs.Gang, templates map[string]msg.Template) {
	for _, g := range accepted {
		var user gang.UnixUser
		var firstUserID uint32
		var newUser, newRange bool
		if _, hasOwnImage := g.Spec().OwnImage(); hasOwnImage {
			firstUserID, newRange = ad.userIDs.AssignRange(g.Tenant())
		}
		if templates[g.Spec().Template].RunAsTenant {
			user = ad.configuredUser(g.Tenant())
			if user == "" {
				user, newUser = ad.userIDs.Assign(g.Tenant())
			}
		}
		ad.gangs.AssignUser(g, user, firstUserID)
		if newUser || newRange {
			ad.step.EndBatch() // store the assignment before the gang
		}
	}
}

func (ad *admitter) configuredUser(tenant string) gang.UnixUser {
	return ad.cfg.Policy.Tenants[tenant].User
}
