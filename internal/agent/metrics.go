package agent

import (
	"hash/crc32"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/gangd/gangd/internal/gang"
)

// collectors returns the metrics that every agent reports about itself.
func (a *agent) collectors() []prometheus.Collector {
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
	}
	cfg := a.reloader.config
	return []prometheus.Collector{
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), a.credentials,
		gauge("gangd_leader", "1 if this agent is the leader, otherwise 0.",
			func() float64 { return oneIf(a.loop.Leading()) }),
		gauge("gangd_agent_overloaded", "1 while this agent cannot keep up and has slowed down node heartbeats, otherwise 0.",
			func() float64 { return oneIf(a.link.Overloaded()) }),
		gauge("gangd_blob_store_up", "0 while the blob store is hung, unreachable or not mounted on this agent, otherwise 1.",
			func() float64 { return oneIf(a.storeMonitor.Err() == nil) }),
		gauge("gangd_config_last_reload_successful", "0 if the last configuration reload failed, otherwise 1.",
			func() float64 { return oneIf(cfg().status.ReloadError == "") }),
		gauge("gangd_config_last_reload_success_timestamp_seconds", "Time of the last successful reload, or of the start.",
			func() float64 { return float64(cfg().loadedAt.UnixMilli()) / 1000 }),
		gauge("gangd_config_pending_restart_settings", "Changed settings that need a restart.",
			func() float64 { return float64(len(cfg().status.NeedRestart)) }),
		gauge("gangd_config_hash", "Hash of the settings in force. It should be the same on all agents.",
			func() float64 { return float64(crc32.ChecksumIEEE(gang.Encode(cfg().status.Digests))) }),
	}
}

func recordingLossCounter(lost func() uint64) prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "gangd_record_lost_total", Help: "Events dropped from the recording because the disk was slow or failed. Present only with -record.",
	}, func() float64 { return float64(lost()) })
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
