package service

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics holds the video service's Prometheus metrics.
type Metrics struct {
	accepted, faults  prometheus.Counter
	decodes, warnings *prometheus.CounterVec
	validating        *prometheus.GaugeVec
	validationTime    *prometheus.HistogramVec
}

// NewMetrics creates the metrics. Register exposes them.
func NewMetrics() *Metrics {
	return &Metrics{
		accepted: prometheus.NewCounter(prometheus.CounterOpts{Name: "gangd_videos_accepted_total", Help: "Video requests accepted."}),
		faults:   prometheus.NewCounter(prometheus.CounterOpts{Name: "gangd_video_faults_total", Help: "Internal errors in the video service; see the log for details."}),
		decodes: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "gangd_video_decodes_total",
			Help: "Attempts to decode a video. The place is origin (the node that rendered it), other_node or agent, and the result ok or error."}, []string{"place", "result"}),
		warnings: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "gangd_video_warnings_total", Help: "Warnings about videos that passed validation."}, []string{"model", "code"}),
		validating: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "gangd_videos_validating",
			Help: "Rendered videos by phase: queued, decoding, moderating, classifier_unavailable or storing."}, []string{"phase"}),
		validationTime: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "gangd_video_validation_seconds",
			Help: "Time from the end of rendering to the moderation verdict.", Buckets: prometheus.ExponentialBuckets(0.25, 2, 13)}, []string{"tier"}),
	}
}

// Register adds the metrics to a registry.
func (m *Metrics) Register(r prometheus.Registerer) error {
	return errors.Join(r.Register(m.accepted), r.Register(m.faults), r.Register(m.decodes), r.Register(m.warnings), r.Register(m.validating), r.Register(m.validationTime))
}
