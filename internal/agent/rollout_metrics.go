package agent

import (
	"context"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

// rolloutScrapeTimeout keeps a busy leader's rollouts from delaying its other metrics.
const rolloutScrapeTimeout = 2 * time.Second

func rolloutDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("gangd_rollout_"+name, help, append([]string{"model", "version"}, labels...), nil)
}

var (
	rolloutHalted   = rolloutDesc("halted", "1 if the rollout of this version has halted, otherwise 0. Present only during a rollout.")
	rolloutRequests = rolloutDesc("requests_total",
		"Videos and other gangs that have ended since the rollout began. The role is current or candidate, and the outcome succeeded, failed or blocked.", "role", "outcome")
	rolloutFailures      = rolloutDesc("failures_total", "Failed requests since the rollout began, by cause.", "role", "cause")
	rolloutRenderedAgain = rolloutDesc("rendered_again_total", "Failed or blocked videos that were then given to the current version.", "role")
	rolloutWork          = rolloutDesc("work_total", "Timed work of successful requests. The unit is megapixel_step, step or run.", "role", "unit")
	rolloutGPUSeconds    = rolloutDesc("gpu_seconds_total", "GPU time of the work in gangd_rollout_work_total.", "role", "unit")
)

// rolloutSource is the part of the model registry that describes rollouts.
type rolloutSource interface {
	List(ctx context.Context) ([]catalog.Model, error)
	Compare(ctx context.Context, m catalog.Model) (*catalog.Comparison, error)
}

// rolloutMetrics reports the rollouts while this agent leads. It reads the registry at each scrape, so its counters are
// those of the API, and continue on the next leader.
type rolloutMetrics struct {
	models  rolloutSource
	leading func() bool
}

// Describe implements prometheus.Collector.
func (rolloutMetrics) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{rolloutHalted, rolloutRequests, rolloutFailures, rolloutRenderedAgain, rolloutWork, rolloutGPUSeconds} {
		out <- desc
	}
}

// Collect implements prometheus.Collector. It omits what it cannot read, because an error would fail the whole scrape.
func (r rolloutMetrics) Collect(out chan<- prometheus.Metric) {
	if !r.leading() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), rolloutScrapeTimeout)
	defer cancel()
	models, _ := r.models.List(ctx)
	for _, m := range models {
		if !m.Rollout.Active() || m.Owner() != "" { // only its tenant and operators may know of a tenant's image
			continue
		}
		halted := oneIf(m.Rollout.Phase == catalog.Halted)
		out <- prometheus.MustNewConstMetric(rolloutHalted, prometheus.GaugeValue, halted, m.Name, versionLabel(m.Pin(m.Rollout.Digest)))
		if comparison, _ := r.models.Compare(ctx, m); comparison != nil {
			collectResults(out, m.Pin(m.Current), "current", comparison.Current)
			collectResults(out, m.Pin(m.Rollout.Digest), "candidate", comparison.Candidate)
		}
	}
}

func collectResults(out chan<- prometheus.Metric, pin gang.Pin, role string, results catalog.Results) {
	count := func(desc *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, value, append([]string{pin.Name, versionLabel(pin), role}, labels...)...)
	}
	count(rolloutRequests, float64(results.Succeeded), "succeeded")
	count(rolloutRequests, float64(results.Failures()), "failed")
	count(rolloutRequests, float64(results.Blocked), "blocked")
	count(rolloutRenderedAgain, float64(results.RenderedAgain))
	for cause, failures := range results.Failed {
		count(rolloutFailures, float64(failures), cause)
	}
	for _, unit := range catalog.Units {
		if timing := results.Timing(unit); timing.Work > 0 {
			count(rolloutWork, timing.Work, unit)
			count(rolloutGPUSeconds, timing.GPUSeconds(), unit)
		}
	}
}

// versionLabel returns the VERSION of NAME@VERSION.
func versionLabel(pin gang.Pin) string {
	return strings.TrimPrefix(pin.String(), pin.Name+"@")
}
