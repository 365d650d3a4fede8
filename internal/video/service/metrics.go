package service

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics are a studio's.
type Metrics struct {
	accepted, faults prometheus.Counter
}

// NewMetrics makes them; Register shows them.
func NewMetrics() *Metrics {
	return &Metrics{
		accepted: prometheus.NewCounter(prometheus.CounterOpts{Name: "gangd_videos_accepted_total", Help: "Video requests accepted."}),
		faults:   prometheus.NewCounter(prometheus.CounterOpts{Name: "gangd_video_faults_total", Help: "Internal errors in the video service; see the log for details."}),
	}
}

// Register adds them to a registry.
func (m *Metrics) Register(r prometheus.Registerer) error {
	return errors.Join(r.Register(m.accepted), r.Register(m.faults))
}
