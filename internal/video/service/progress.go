package service

import (
	"cmp"
	"maps"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/priority"
	"github.com/prometheus/client_golang/prometheus"
)

// phase is a step of validation. The constants are in the order in which the steps occur.
type phase int

const (
	awaitingAdmission phase = iota
	awaitingDecoder
	decoding
	moderating
	awaitingClassifier
	storing
)

var phases = [...]struct {
	label string
	cause video.Cause
}{
	{"queued", video.CauseValidationQueue}, {"queued", video.CauseValidationQueue}, {"decoding", video.CauseValidation},
	{"moderating", video.CauseOutputModeration}, {"classifier_unavailable", video.CauseNotModerated}, {"storing", video.CauseValidation},
}

const (
	// startupPixels expresses a decoder's startup time as the number of pixels that it could decode in that time.
	startupPixels = 30e6
	// assumedNanosPerPixel is the decoding time per pixel, in nanoseconds, that is assumed until one has been measured.
	assumedNanosPerPixel = 5
)

// pixelsOf returns the cost of decoding a planned video, as a number of pixels.
func pixelsOf(p *video.Plan) float64 {
	size, _ := video.ParseSize(p.Size) // validate reports an invalid size
	return startupPixels + float64(size.Width*size.Height*p.Frames)
}

// validationProgress is the state of one video's validation. The tracker's mutex guards phase and since.
type validationProgress struct {
	rank    priority.Rank
	started time.Time
	pixels  float64
	cancel  func()
	phase   phase
	since   time.Time
}

// tracker holds the validations in progress, and moving averages of how long their phases take.
type tracker struct {
	gauge *prometheus.GaugeVec

	mu             sync.Mutex
	videos         map[video.ID]*validationProgress
	nanosPerPixel  float64
	moderationTime map[int]time.Duration // keyed by tier; includes the wait for the classifier
	unplayable     map[string]string
}

func newTracker(gauge *prometheus.GaugeVec) *tracker {
	for _, p := range phases {
		gauge.WithLabelValues(p.label)
	}
	return &tracker{gauge: gauge, videos: make(map[video.ID]*validationProgress), moderationTime: make(map[int]time.Duration), unplayable: make(map[string]string)}
}

func (t *tracker) addToGauge(v *validationProgress, n float64) {
	t.gauge.WithLabelValues(phases[v.phase].label).Add(n)
}

func (t *tracker) add(id video.ID, rank priority.Rank, plan *video.Plan, cancel func()) *validationProgress {
	t.mu.Lock()
	defer t.mu.Unlock()
	v := &validationProgress{rank: rank, started: time.Now(), pixels: pixelsOf(plan), cancel: cancel}
	t.videos[id] = v
	t.addToGauge(v, 1)
	return v
}

// enter moves a validation to its next phase, and adds the duration of the finished phase to the moving averages.
func (t *tracker) enter(v *validationProgress, next phase) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if v.cancel == nil {
		return
	}
	if took := time.Since(v.since); next == moderating {
		t.nanosPerPixel = priority.MovingAverage(t.nanosPerPixel, float64(took)/v.pixels)
	} else if next == storing && v.phase == moderating {
		t.moderationTime[v.rank.Tier] = priority.MovingAverage(t.moderationTime[v.rank.Tier], took)
	}
	t.addToGauge(v, -1)
	v.phase = next
	v.since = time.Now()
	t.addToGauge(v, 1)
}

// decodeTime returns a video's expected decoding time, at the measured or the assumed speed, whichever is slower.
func (t *tracker) decodeTime(v *validationProgress) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Duration(max(t.nanosPerPixel, assumedNanosPerPixel) * v.pixels)
}

// remove cancels a validation and stops tracking it. If v is nil, it removes the video's current validation, if any.
func (t *tracker) remove(id video.ID, v *validationProgress) {
	t.mu.Lock()
	defer t.mu.Unlock()
	v = cmp.Or(v, t.videos[id])
	if v == nil || v.cancel == nil {
		return
	}
	if t.videos[id] == v {
		delete(t.videos, id)
	}
	t.addToGauge(v, -1)
	v.cancel()
	v.cancel = nil
}

func (t *tracker) setUnplayable(model, codec string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unplayable[model] = codec
	if codec == "" {
		delete(t.unplayable, model)
	}
}

// Validation summarizes the validations in progress on this agent.
func (s *Service) Validation() video.ValidationStatus {
	t := s.validations
	t.mu.Lock()
	defer t.mu.Unlock()
	status := video.ValidationStatus{Phases: make(map[string]int), Unplayable: maps.Clone(t.unplayable), Outage: s.settings.Load().Review.Outage()}
	for _, v := range t.videos {
		status.Phases[phases[v.phase].label]++
	}
	return status
}

// forecastValidation implements video.ValidationForecast. For a video that is not rendered yet, it assumes that the
// queues keep their current length.
func (s *Service) forecastValidation(r *video.Record) (cause video.Cause, remaining time.Duration) {
	t := s.validations
	t.mu.Lock()
	defer t.mu.Unlock()
	v := cmp.Or(t.videos[r.ID], &validationProgress{rank: s.rank(&r.Plan, r.Expiry(), r.Seq), pixels: pixelsOf(&r.Plan)})
	_, admission := s.admission.Backlog(v.rank)
	durations := [len(phases)]time.Duration{
		awaitingAdmission: admission, awaitingDecoder: s.decoders.Delay(v.rank),
		decoding: time.Duration(cmp.Or(t.nanosPerPixel, assumedNanosPerPixel) * v.pixels), moderating: t.moderationTime[v.rank.Tier],
	}
	if v.phase >= decoding {
		durations[v.phase] = max(0, durations[v.phase]-time.Since(v.since))
	}
	for _, d := range durations[v.phase:] {
		remaining += d
	}
	if outage := s.settings.Load().Review.Outage(); outage.Cause != "" && v.phase < storing {
		return video.CauseNotModerated, remaining + outage.For // assume that the outage is half over
	}
	return phases[v.phase].cause, remaining
}
