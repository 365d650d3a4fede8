package video

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Warning reports that a published video omits part of the request, or may be flawed. Its message is safe to show
// to customers.
type Warning struct {
	Code    string `json:"code"`
	Message string `json:"message"`
}

// generationWarning replaces the gang's output warning, whose text is meant for operators.
var generationWarning = Warning{Code: "generation_warning", Message: "Its generation reported a problem, so the video may be wrong."}

// warningsOf converts a gang's notices and output warning to warnings for the video's client.
func warningsOf(g *ganginfo.Status) []Warning {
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
	// Unplayable maps a model to the codec of its latest video, if browsers cannot play that codec.
	Unplayable map[string]string
	Outage     Outage
}

// Outage is a period in which every request to the classifier has failed. The zero value means no outage.
type Outage struct {
	For   time.Duration
	Cause string
}

// Conditions describes the outage to operators.
func (o Outage) Conditions() []ganginfo.Condition {
	if o.Cause == "" {
		return nil
	}
	return []ganginfo.Condition{{
		Where: "gangd", Remedy: "restore the classifier; videos wait for it up to moderation_wait",
		Problem: fmt.Sprintf("requests to the classifier have failed for %s, so no video is published: %s", o.For.Round(time.Second), o.Cause),
	}}
}

// ValidationForecast returns what a video's validation is waiting for, and its expected remaining time.
type ValidationForecast func(*Record) (Cause, time.Duration)
