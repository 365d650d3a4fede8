package leader

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/fleet/weights"
)

// downloadFaults lists the allowed values of the code label. Nodes send the codes, so any other value is counted as otherFault.
var downloadFaults = []weights.FaultCode{
	weights.SourceUnavailable, weights.SourceCorrupt, weights.InvalidManifest,
	weights.TooLarge, weights.CacheFull, weights.DiskFull, weights.DiskError, otherFault,
}

const otherFault = "other"

// downloadMetrics exports the counters of weight and image downloads.
type downloadMetrics struct{ bytes, failures *prometheus.CounterVec }

func newDownloadMetrics() downloadMetrics {
	m := downloadMetrics{
		bytes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "gangd_weights_downloaded_bytes_total", Help: "Bytes of weights and images that nodes downloaded, by source: origin or peer."}, []string{"source"}),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "gangd_weights_download_failures_total", Help: "Errors in downloads of weights and images, including those that a retry overcame."}, []string{"code"}),
	}
	m.bytes.WithLabelValues("origin")
	m.bytes.WithLabelValues("peer")
	for _, code := range downloadFaults {
		m.failures.WithLabelValues(string(code))
	}
	return m
}

func (m downloadMetrics) record(a msg.DownloadMeasured) {
	source := "peer"
	if a.FromOrigin {
		source = "origin"
	}
	m.bytes.WithLabelValues(source).Add(float64(a.Bytes))
	switch {
	case slices.Contains(downloadFaults, a.Fault):
		m.failures.WithLabelValues(string(a.Fault)).Inc()
	case a.Fault != "":
		m.failures.WithLabelValues(otherFault).Inc()
	}
}
