// Package view builds statuses, listings, forecasts and gauges from read-only sources.
package view

import (
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/health"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/telemetry"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Sources holds the read-only methods of the components that a Reader uses, and the current configuration.
type Sources struct {
	Gangs     *gangs.Index
	Lanes     *lanes.Index
	Forecasts *Forecasts
	Rules     *scheduler.Config
	Policy    *policy.Rules
	Uploads   interface{ Uploading(gang.ID) bool }
	Step      interface {
		Now() time.Time
		Deciding() bool
	}
	Engine interface {
		Cluster() *cluster.Cluster
		Version() msg.EngineVersion
		Capture() scheduler.Capture
		Explainer(time.Time) *scheduler.Explainer
		Shares(time.Time) client.Shares
		ExpectedTimes(gang.ID, time.Time) (starts, ends, protected time.Time)
		FirstStep(gang.ID) time.Time
		ReservedFor(*cluster.Node) []string
		Load(key string) time.Duration
		WakeTime(key string) time.Duration
	}
	Queue interface {
		Empty() bool
		BackingOff() []*gangs.Gang
		DescribeWriterWait(*gangs.Gang) ganginfo.Condition
	}
	Demand interface {
		Held(*gangs.Gang) bool
		ForForecast(*gangs.Gang) scheduler.Gang
	}
	Nodes interface {
		Name(id string) string
		FailedCheck(*cluster.Node) cluster.HealthCheck
		HungMountNodes() int
		ClockError() time.Duration
		Locate(uuid string) (id, name string, index int)
		NodesWithGPU(uuid string) (ids []string)
		Plugin(id string) (version string, clockAhead time.Duration)
		Versions(id string) client.NodeVersions
	}
	Caches interface {
		Delays(gang.ID, client.WaitCode) bool
		Explain(gang.ID, *ganginfo.WaitReason)
		ReadyNodes(digest string) int
		Totals() (copies map[weights.State]int, remaining int64)
	}
	Pools interface {
		Current() capacity.Plan
		Explain(*gangs.Gang, *ganginfo.WaitReason)
		MaxGPUs() int
		IsProvisioningFor(*gangs.Gang, client.WaitCode) bool
	}
	Health interface {
		Breaker() health.Breaker
		ExplainWait(*ganginfo.WaitReason)
		Quarantined(uuid string) (string, bool)
		Quarantines() []gang.Quarantine
	}
	Checks interface {
		Checkable(cluster.GPU) bool
		WaitReason(*gangs.Gang) ganginfo.WaitReason
	}
	Checkpoints interface {
		ResumeWaitReason(*gangs.Gang) (why string, failing bool)
	}
	Telemetry interface {
		Host(now time.Time, uuid string) *telemetry.Host
	}
	Probes    interface{ StoreFailures() int }
	Disks     interface{ ExplainWait(*ganginfo.WaitReason) }
	Templates interface{ Problem(name string) string }
	Liveness  interface{ SuspectDetail(*gangs.Gang) string }
	Budgets   interface{ Exhausted(*gangs.Gang) string }
	Ledger    interface{ Totals() map[string]int64 }
	Stats     interface{ AddTo(*client.Shares) }
	Strays    interface{ HasOrphanFor(*gangs.Gang) bool }
}
