package video

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Warning names a part of the request that a published video lacks, or a doubt about it. Its message is safe to show to customers.
type Warning struct {
	Code    string `json:"code"`
	Message string `json:"message"`
}

// generationWarning stands for the gang's output warning, whose text is meant for operators.
var generationWarning = Warning{Code: "generation_warning", Message: "Its generation reported a problem, so the video may be wrong."}

// warningsOf returns what a video's client is told about the gang that rendered it.
func warningsOf(g *gang.Status) []Warning {
	var warnings []Warning
	for _, notice := range g.Notices {
		warnings = append(warnings, Warning{Code: string(notice.Code), Message: notice.Message})
	}
	if g.OutputWarning != "" {
		warnings = append(warnings, generationWarning)
	}
	return warnings
}

// ValidationStatus summarizes validation for operators.
type ValidationStatus struct {
	// Phases counts the videos in each phase.
	Phases map[string]int
	// Unplayable maps a model to the codec of its latest video, if browsers cannot play that.
	Unplayable map[string]string
	Outage     Outage
}

// Outage is a time in which every request to the classifier has failed. The zero value means none.
type Outage struct {
	For   time.Duration
	Cause string
}

// Conditions describes the outage to operators.
func (o Outage) Conditions() []gang.Condition {
	if o.Cause == "" {
		return nil
	}
	return []gang.Condition{{
		Where: "gangd", Remedy: "restore the classifier; videos wait for it up to moderation_wait",
		Problem: fmt.Sprintf("requests to the classifier have failed for %s, so no video is published: %s", o.For.Round(time.Second), o.Cause),
	}}
}

// ValidationForecast says what a video's validation waits for, and how long the rest of it should take.
type ValidationForecast func(*Record) (Cause, time.Duration)
